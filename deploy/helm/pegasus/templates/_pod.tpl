{{/* The pod of a node. Any change to it restarts all nodes. */}}
{{- define "pegasus.pod" -}}
{{- /* With fewer than three nodes it is never safe to stop one. */}}
{{- $wait := ternary (int .Values.safeToStopSeconds) 0 (ge (int .Values.replicas) 3) -}}
metadata:
  labels: {{ merge (include "pegasus.selector" . | fromYaml) .Values.podLabels | toJson }}
  annotations:
    checksum/config: {{ include "pegasus.config" . | sha256sum }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  # Ten years: the preStop hook decides when the node stops.
  terminationGracePeriodSeconds: {{ if $wait }}315360000{{ else }}60{{ end }}
  securityContext:
    {{- include "pegasus.user" . | nindent 4 }}
    fsGroupChangePolicy: OnRootMismatch # or each start would visit every file
    sysctls: # the listeners' ports are in the ephemeral range
      - {name: net.ipv4.ip_local_reserved_ports, value: "34601,34701,34801"}
  {{- include "pegasus.placement" . | nindent 2 }}
  {{- $others := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "pegasus.selector" . | fromYaml)) }}
  affinity:
    {{- with .Values.nodeAffinity }}
    nodeAffinity: {{ toJson . }}
    {{- end }}
    podAntiAffinity:
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $others }}]
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $others }}}]
      {{- end }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector: {{ toJson $others.labelSelector }}
    {{- if .Values.sitesFromZones }}
    # No zone gets a majority of the control plane, and no pod gets a machine without a zone. With this
    # minDomains the skew counts from zero, so maxSkew limits each zone, also while another is lost.
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: {{ div .Values.metaMembers 2 }}
      minDomains: {{ .Values.metaMembers }}
      whenUnsatisfiable: DoNotSchedule
      labelSelector:
        matchLabels: {{ toJson $others.labelSelector.matchLabels }}
        matchExpressions:
          - {key: apps.kubernetes.io/pod-index, operator: In, values: {{ seq (int .Values.metaMembers) | splitList " " | toJson }}}
    {{- end }}
  containers:
    - name: pegasus
      args: [server]
      env:
        - name: PEGASUS_NODE_ID
          valueFrom:
            fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
        - {name: PEGASUS_CONFIG, value: /etc/pegasus/config/node$(PEGASUS_NODE_ID).yaml}
        # Clients dial this address, and the pod's name may still resolve to its previous one.
        - name: POD_IP
          valueFrom:
            fieldRef: {fieldPath: status.podIP}
        - {name: PEGASUS_ADVERTISE_DATA, value: "$(POD_IP):34801"}
        {{- if .Values.sitesFromZones }}
        # Kubernetes copies this label from the machine. Without the label, the node refuses to start.
        - name: POD_ZONE
          valueFrom:
            fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
        - {name: PEGASUS_NODE_LABELS, value: {{ list "site=$(POD_ZONE)" (include "pegasus.nodeLabels" .) | compact | join "," | quote }}}
        {{- end }}
        # While this name exists, the preStop hook waits for as long as a majority needs the node.
        # It is no flag, because an older image would refuse that and stop at once.
        - {name: POD_SERVICE, value: "{{ include "pegasus.serverName" . }}.{{ .Values.clusterDomain }}."}
        # For the preStop hook and kubectl exec, which act as the node.
        {{- include "pegasus.clientEnv" . | nindent 8 }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - {name: meta, containerPort: 34601}
        - {name: peer, containerPort: 34701}
        - {name: data, containerPort: 34801}
      # These routes need neither TLS nor a role.
      startupProbe:
        httpGet: {path: /healthz, port: data}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: {{ div .Values.startupSeconds 2 }}
        terminationGracePeriodSeconds: {{ add $wait 60 }}
      livenessProbe:
        httpGet: {path: /healthz, port: data}
        timeoutSeconds: 10
        failureThreshold: 12 # restarting an overloaded node only moves its load
        terminationGracePeriodSeconds: {{ add $wait 60 }}
      readinessProbe:
        httpGet: {path: /readyz, port: data}
        periodSeconds: 5
        timeoutSeconds: 5
      {{- if $wait }}
      # Ready does not mean caught up, so rolling updates and evictions wait here.
      lifecycle:
        preStop:
          exec:
            command: [pegasus, node, safe-to-stop, self, --wait, {{ $wait }}s]
      {{- end }}
      resources: {{ toJson .Values.resources }}
      {{- include "pegasus.container" . | nindent 6 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/pegasus}
        - {name: tmp, mountPath: /tmp}
        - {name: config, mountPath: /etc/pegasus/config, readOnly: true}
        {{- if .Values.security.enabled }}
        - {name: tls, mountPath: /etc/pegasus/tls, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    - {name: config, configMap: {name: {{ .Release.Name }}}}
    {{- if .Values.security.enabled }}
    {{- include "pegasus.tlsVolume" . | nindent 4 }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
