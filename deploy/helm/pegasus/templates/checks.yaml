{{- /* Refuses values that cannot work, and upgrades that would lose data or a majority. It renders nothing. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" .Release.Name) }}
  {{- fail "the release's name also names a Service: use at most 52 letters, digits and hyphens, and begin with a letter" }}
{{- end }}
{{- if not .Values.image }}
  {{- fail "image is not set: build deploy/Dockerfile, push it, and pass --set image=REPOSITORY:TAG" }}
{{- end }}
{{- if not (and .Values.cluster.name .Values.cluster.id) }}
  {{- fail "cluster.name and cluster.id are required: choose an id from 1 to 127 that no other cluster of yours has" }}
{{- end }}
{{- if and .Values.security.enabled (not .Values.security.secretName) }}
  {{- fail "security.secretName is not set: create the Secret as docs/containers.md shows, or set security.enabled=false" }}
{{- end }}
{{- if lt (int .Values.replicas) (int .Values.metaMembers) }}
  {{- fail (printf "replicas (%v) is below metaMembers (%v): raise it, or install with metaMembers=1" .Values.replicas .Values.metaMembers) }}
{{- end }}
{{- range $key := list "cluster.name" "cluster.id" "node.id" "node.roles" "node.data_dir" "meta.members" "listen.meta" "listen.peer" "listen.data" "advertise.meta" "advertise.peer" "advertise.data" }}
  {{- $path := splitList "." $key }}
  {{- if hasKey (get $.Values.config (first $path) | default dict) (last $path) }}
    {{- fail (printf "config.%s is set by the chart: remove it" $key) }}
  {{- end }}
{{- end }}
{{- if .Values.sitesFromZones }}
  {{- if semverCompare "<1.33.0-0" .Capabilities.KubeVersion.Version }}
    {{- fail (printf "sitesFromZones needs Kubernetes 1.35, or the feature gate PodTopologyLabelsAdmission: %s cannot tell a pod its zone" .Capabilities.KubeVersion.Version) }}
  {{- end }}
  {{- if lt (int .Values.metaMembers) 3 }}
    {{- fail "sitesFromZones needs metaMembers of 3 or 5: a single member is lost with its zone" }}
  {{- end }}
  {{- if regexMatch "(^|,) *site=" (include "pegasus.nodeLabels" .) }}
    {{- fail "config.node.labels would give all pods one site: remove that label, or sitesFromZones" }}
  {{- end }}
  {{- if hasKey .Values.podLabels "topology.kubernetes.io/zone" }}
    {{- fail "podLabels would give all pods one site: remove topology.kubernetes.io/zone, or sitesFromZones" }}
  {{- end }}
  {{- range .Values.extraEnv }}
    {{- if has .name (list "POD_ZONE" "PEGASUS_NODE_LABELS") }}
      {{- fail (printf "extraEnv would replace the site: remove %s, and put other labels into config.node.labels" .name) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* lookup finds nothing under helm template, so tools that use it do not get these checks. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- $installed := get (.metadata.annotations | default dict) "pegasus/identity" }}
  {{- if ne $installed (include "pegasus.identity" $) }}
    {{- fail (printf "these values cannot change once installed; keep them as: %s" $installed) }}
  {{- end }}

  {{- /* A rolling update deletes the last pod at once, whatever the state of the others. */}}
  {{- $changed := ne (get .metadata.annotations "checksum/pod") (include "pegasus.pod" $ | sha256sum) }}
  {{- if and $changed (ne .spec.updateStrategy.type "OnDelete") }}
    {{- $last := int (min .spec.replicas $.Values.replicas) }}
    {{- range $id := untilStep 1 $last 1 }}
      {{- $name := printf "%s-%d" $.Release.Name $id }}
      {{- $pod := lookup "v1" "Pod" $.Release.Namespace $name }}
      {{- $ready := false }}
      {{- range dig "status" "conditions" list $pod }}
        {{- $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}
      {{- end }}
      {{- if or (not $ready) (dig "metadata" "deletionTimestamp" "" $pod) }}
        {{- fail (printf "the cluster cannot spare a pod: %s is not ready or is stopping, and this upgrade would also stop %s-%d. Wait for it, or follow \"Repair a broken pod\" in docs/containers.md" $name $.Release.Name $last) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
