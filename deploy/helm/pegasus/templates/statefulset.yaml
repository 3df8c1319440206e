{{- /* With fewer than three nodes it is never safe to stop one. */}}
{{- $wait := ternary (int .Values.safeToStopSeconds) 0 (ge (int .Values.replicas) 3) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pegasus.labels" . | nindent 4 }}
  annotations:
    pegasus/identity: {{ include "pegasus.identity" . | quote }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  ordinals: {start: 1}
  # The first start needs all members of the control plane, and later ones a majority.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "pegasus.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "pegasus.selector" . | fromYaml) .Values.podLabels | toJson }}
      annotations:
        checksum/config: {{ include "pegasus.config" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The hook's wait, and time to transfer leaderships and close.
      terminationGracePeriodSeconds: {{ add $wait 60 }}
      securityContext:
        {{- include "pegasus.user" . | nindent 8 }}
        fsGroupChangePolicy: OnRootMismatch # or each start would visit every file
        sysctls: # the listeners' ports are in the ephemeral range
          - {name: net.ipv4.ip_local_reserved_ports, value: "34601,34701,34801"}
      {{- include "pegasus.placement" . | nindent 6 }}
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
            # For the preStop hook and kubectl exec, which act as the node.
            {{- include "pegasus.clientEnv" . | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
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
          livenessProbe:
            httpGet: {path: /healthz, port: data}
            timeoutSeconds: 10
            failureThreshold: 12 # restarting an overloaded node only moves its load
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
          {{- include "pegasus.container" . | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pegasus}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/pegasus/config, readOnly: true}
            {{- if .Values.security.enabled }}
            - {name: tls, mountPath: /etc/pegasus/tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: config, configMap: {name: {{ .Release.Name }}}}
        {{- if .Values.security.enabled }}
        {{- include "pegasus.tlsVolume" . | nindent 8 }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
