apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pegasus.labels" . | nindent 4 }}
  annotations:
    pegasus/identity: {{ include "pegasus.identity" . | quote }}
    checksum/pod: {{ include "pegasus.pod" . | sha256sum | quote }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  ordinals: {start: 1}
  # The first start needs all members of the control plane, and later ones a majority.
  podManagementPolicy: Parallel
  # updateStrategy is left out, so that an operator's OnDelete lasts through upgrades and rollbacks.
  selector:
    matchLabels: {{- include "pegasus.selector" . | nindent 6 }}
  template: {{- include "pegasus.pod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
