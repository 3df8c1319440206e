{{- /* Before replicas is lowered, a pod asks the cluster whether the nodes that would stop are drained. */}}
{{- $installed := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name) }}
{{- with $leaving := untilStep (int (add1 .Values.replicas)) (int (add1 $installed)) 1 }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $.Release.Name }}-drain-check
  namespace: {{ $.Release.Namespace }}
  # The Service and the disruption budget must not select it.
  labels: {{ merge (dict "app.kubernetes.io/name" "pegasus-drain-check") (include "pegasus.labels" $ | fromYaml) $.Values.podLabels | toJson }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded # a failed one keeps its log
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- include "pegasus.user" $ | nindent 4 }}
  {{- include "pegasus.placement" $ | nindent 2 }}
  containers:
    - name: check
      {{- include "pegasus.container" $ | nindent 6 }}
      args: [node, safe-to-stop, --for-good, --ignore-missing{{ range $leaving }}, "{{ . }}"{{ end }}]
      env: {{- include "pegasus.clientEnv" $ | nindent 8 }}
      resources:
        requests: {cpu: 100m}
        limits: {memory: 512Mi}
      {{- if $.Values.security.enabled }}
      volumeMounts:
        - {name: tls, mountPath: /etc/pegasus/tls, readOnly: true}
  volumes: {{- include "pegasus.tlsVolume" $ | nindent 4 }}
      {{- end }}
{{- end }}
