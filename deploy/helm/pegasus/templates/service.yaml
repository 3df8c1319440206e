# Clients are routed to single nodes, so the Service only gives the pods their names.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "pegasus.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A node becomes ready only after it has reached the others.
  publishNotReadyAddresses: true
  # The client protocol carries IPv4 addresses.
  ipFamilies: [IPv4]
  selector: {{- include "pegasus.selector" . | nindent 4 }}
  ports:
    - {name: meta, port: 34601}
    - {name: peer, port: 34701}
    - {name: data, port: 34801}
