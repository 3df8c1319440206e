apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pegasus.labels" . | nindent 4 }}
data:
{{- range $i := until (int .Values.replicas) }}
  {{- $host := include "pegasus.host" (list $ (add1 $i)) }}
  {{- $roles := ternary (list "meta" "data") (list "data") (lt $i (int $.Values.metaMembers)) }}
  {{- $own := dict
    "node" (dict "id" (add1 $i) "roles" $roles)
    "advertise" (dict "meta" (print $host ":34601") "peer" (print $host ":34701")) }}
  node{{ add1 $i }}.yaml: |
    {{- mergeOverwrite (include "pegasus.config" $ | fromYaml) $own | toYaml | nindent 4 }}
{{- end }}
