# docs/operate/kubernetes.md explains these values.

image:
  # No image is published: build packaging/Dockerfile, and push it to a registry of your own.
  repository: cnosdb
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Nodes that keep rows and the catalog. Lower it only with `helm upgrade`, which retires nodes first.
replicas: 3
# REPLICA of databases that are created without one, `public` included.
defaultReplicas: 3
# Values of topology.kubernetes.io/zone. Each gets a StatefulSet and its share of `replicas`.
# Set them at the first install, because they are part of the pods' names.
zones: []
clusterDomain: cluster.local

persistence:
  size: 20Gi
  # Empty: the default class.
  storageClass: ""

# A node takes half of the memory limit as its budget.
resources:
  requests: {cpu: "1", memory: 4Gi}
  limits: {memory: 4Gi}

# A Secret with the keys `cluster-secret` and `root-password`. Empty: the chart makes one and keeps it.
# Set it for Argo CD and `helm template`, which would get new random values each time.
existingSecret: ""

# Whether the cluster is founded with a second administrator, `postgres`.
postgres: false

# SQL that root runs once, when the cluster is founded.
initSql: ""

# Further settings of the server, as in its TOML file: {log: {format: json}}.
settings: {}

# With a certificate, clients must use TLS on both ports.
tls:
  # A Secret of the type kubernetes.io/tls. A renewal needs no restart.
  existingSecret: ""
  # Or an issuer of cert-manager: {name: my-issuer, kind: ClusterIssuer}.
  issuerRef: {}
  # Names for that certificate, beside those of the Service.
  dnsNames: []

service:
  type: ClusterIP
  annotations: {}

# How long a pod may take for its hand-over, for open transactions, and to close its files.
terminationGracePeriodSeconds: 90

# Further nodes that only serve clients and keep no data.
query:
  replicas: 0
  resources:
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}
  # Above `replicas`, an autoscaler keeps between `replicas` and this many pods.
  maxReplicas: 0
  targetCpuPercent: 70

networkPolicy:
  enabled: false
  # Peers, as in `from` of a NetworkPolicy. Empty: all.
  clients: []
  monitoring: []

# Objects of the Prometheus operator.
monitoring:
  podMonitor: false
  # The rules cover all clusters that a Prometheus scrapes: turn them on in one release only.
  prometheusRule: false
  labels: {}

serviceAccountName: ""
priorityClassName: ""
podAnnotations: {}
# Such as azure.workload.identity/use: "true". The chart's own labels win.
podLabels: {}
nodeSelector: {}
tolerations: []
# Of the pods that keep data. It is merged with the chart's wish for a machine of their own.
affinity: {}
# Empty: by machine and by zone, where the scheduler can do so.
topologySpreadConstraints: []
# For the keys of backup stores, for example.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# A platform that assigns users itself, such as OpenShift, needs the three numbers set to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
