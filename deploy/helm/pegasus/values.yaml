# docs/containers.md explains how to install, scale and upgrade.

# Required: an image built from deploy/Dockerfile, with its tag.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Required, and fixed once installed. Clusters that may ever exchange data need different ids.
cluster:
  name: ""
  id: 0

# The number of nodes. Pod NAME-N is node N.
replicas: 3
# How many of them, from the first, run the control plane: 1, 3 or 5. Fixed once installed.
metaMembers: 3
# Deprecated and ignored: before it lowers replicas, the chart asks the cluster.
drainedNodes: []

security:
  # TLS on every listener, and roles. Without it, anyone who reaches a pod controls the cluster.
  enabled: true
  # Required with security: a Secret with tls.crt, tls.key, ca.crt and client-ca.crt. The nodes
  # share the certificate, which must name their Service, NAME.NAMESPACE.svc.
  secretName: ""
  # Common names of the client certificates that are admins.
  admins: [admin]

# Further keys of docs/reference/config.md, such as:
#   security: {storage_urls: ["hdfs://namenode:8020/backups"]}
config: {}

# The volume of each node, fixed once installed. It is kept when the release is uninstalled.
persistence:
  size: 100Gi
  storageClassName: ""

# A node sizes its caches for half of the memory limit, which is also the request.
resources:
  requests: {cpu: "1"}
  limits: {memory: 4Gi}

# How long a pod that is deleted or evicted waits until it is safe to stop. The wait starts over
# while a majority depends on the pod. 0 never waits, not even for a majority.
safeToStopSeconds: 600
# How long a node may take to replay its log before it is restarted.
startupSeconds: 3600

# Makes each zone a site, so that the cluster survives the loss of one. It needs three zones, and
# Kubernetes 1.35 or the feature gate PodTopologyLabelsAdmission.
sitesFromZones: false

# required puts each pod on a machine of its own; preferred lets them share one.
antiAffinity: required
nodeSelector: {}
nodeAffinity: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
serviceAccountName: ""
# The user and group of the pods. With 0 the platform assigns them, as OpenShift does.
user: 10001
clusterDomain: cluster.local

# For the credentials of links, a Hadoop configuration, keytabs or a backup key.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
