{{- define "pegasus.selector" -}}
app.kubernetes.io/name: pegasus
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "pegasus.labels" -}}
{{ include "pegasus.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* The name in the nodes' certificate. */}}
{{- define "pegasus.serverName" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The host name of a node, from (list $ ID). */}}
{{- define "pegasus.host" -}}
{{- $ := first . -}}
{{ $.Release.Name }}-{{ last . }}.{{ include "pegasus.serverName" $ }}.{{ $.Values.clusterDomain }}
{{- end }}

{{/* The addresses that clients are given. */}}
{{- define "pegasus.metas" -}}
{{- range $i := until (int .Values.metaMembers) -}}
{{ if $i }},{{ end }}{{ include "pegasus.host" (list $ (add1 $i)) }}:34601
{{- end }}
{{- end }}

{{/* The values that the data of a cluster depends on. */}}
{{- define "pegasus.identity" -}}
cluster.name={{ .Values.cluster.name }} cluster.id={{ .Values.cluster.id }} metaMembers={{ .Values.metaMembers }} clusterDomain={{ .Values.clusterDomain }}
{{- end }}

{{/* The configuration that all nodes share. It does not depend on the number of data nodes. */}}
{{- define "pegasus.config" -}}
{{- $members := list }}
{{- range $i := until (int .Values.metaMembers) }}
  {{- $host := include "pegasus.host" (list $ (add1 $i)) }}
  {{- $members = append $members (dict "id" (add1 $i) "client" (print $host ":34601") "peer" (print $host ":34701")) }}
{{- end }}
{{- $config := dict
  "cluster" (deepCopy .Values.cluster)
  "node" (dict "data_dir" "/var/lib/pegasus/node")
  "listen" (dict "meta" "0.0.0.0:34601" "peer" "0.0.0.0:34701" "data" "0.0.0.0:34801")
  "meta" (dict "members" $members "replicas" (min 3 .Values.replicas))
  "log" (dict "format" "json") }}
{{- if .Values.security.enabled }}
  {{- $_ := set $config "security" (dict "mode" "enforce" "admins" .Values.security.admins) }}
  {{- $_ := set $config "tls" (dict
    "required" true
    "server_name" (include "pegasus.serverName" .)
    "cert_file" "/etc/pegasus/tls/tls.crt"
    "key_file" "/etc/pegasus/tls/tls.key"
    "ca_file" "/etc/pegasus/tls/ca.crt"
    "client_ca_file" "/etc/pegasus/tls/client-ca.crt") }}
{{- end }}
{{- mergeOverwrite $config (deepCopy .Values.config) | toYaml }}
{{- end }}

{{/* config.node.labels, separated by commas. */}}
{{- define "pegasus.nodeLabels" -}}
{{ dig "node" "labels" list .Values.config | join "," }}
{{- end }}

{{/* What the nodes' pods share with the pod that checks a scale-down. */}}
{{- define "pegasus.user" -}}
runAsNonRoot: true
{{- with .Values.user }}
runAsUser: {{ int . }}
runAsGroup: {{ int . }}
fsGroup: {{ int . }}
{{- end }}
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "pegasus.placement" -}}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "pegasus.clientEnv" -}}
- {name: PEGASUS_CLIENT_META, value: {{ include "pegasus.metas" . | quote }}}
{{- if .Values.security.enabled }}
- {name: PEGASUS_CLIENT_SERVER_NAME, value: {{ include "pegasus.serverName" . | quote }}}
- {name: PEGASUS_CLIENT_CA_FILE, value: /etc/pegasus/tls/ca.crt}
- {name: PEGASUS_CLIENT_CERT_FILE, value: /etc/pegasus/tls/tls.crt}
- {name: PEGASUS_CLIENT_KEY_FILE, value: /etc/pegasus/tls/tls.key}
{{- end }}
{{- end }}

{{- define "pegasus.container" -}}
image: {{ quote .Values.image }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "pegasus.tlsVolume" -}}
- name: tls
  secret:
    secretName: {{ quote .Values.security.secretName }}
    defaultMode: 288 # 0440
    items: # a missing key stops the pod with an event that names it
      - {key: tls.crt, path: tls.crt}
      - {key: tls.key, path: tls.key}
      - {key: ca.crt, path: ca.crt}
      - {key: client-ca.crt, path: client-ca.crt}
{{- end }}
