apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pegasus.labels" . | nindent 4 }}
spec:
  # Any two nodes may hold the majority of a partition.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "pegasus.selector" . | nindent 6 }}
