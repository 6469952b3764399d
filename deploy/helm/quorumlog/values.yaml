# docs/operations/helm.md explains scaling, upgrades, certificates and the options.

# The image of the nodes, with its tag or digest.
image: quorumlog:local
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # [{name: my-registry}]

# The number of pods, at least 3. Each has a machine and a volume of its own. A change restarts no other pod. Do not use `kubectl scale`.
replicas: 3
# The number of nodes in each pod. A node uses one CPU core, so this fills a larger machine. A change restarts the pods one at a time.
nodesPerPod: 1

# The id of the cluster; by default the name of the StatefulSet. It cannot change later.
clusterId: ""
# The DNS domain of Kubernetes, for the full names in certificates.
clusterDomain: cluster.local

# Settings of all nodes (docs/reference/configuration.md), such as {num_partitions: 6}. A change restarts the nodes one at a time.
settings: {}
# Further variables and volumes of the node's container, for secret settings, credentials and files.
env: []
envFrom: []
volumes: []
volumeMounts: []

# Of each node's container. With a memory limit below 4Gi, the node's buffers shrink in proportion.
resources:
  requests: {cpu: 1, memory: 2Gi}
  limits: {memory: 4Gi}

# The volume of each pod, which its nodes share. For a later change, see "Larger volumes" in the manual.
storage:
  size: 100Gi
  className: "" # empty: the default class

# How long a stopping pod waits for the running jobs of queues, and for other nodes that are down or behind.
drainSeconds: 300

# Each value of these two applies only once. Set one to true; the next time, to another word, such as the date.
# Allows a change that restarts the nodes although some are not ready. The cluster can be unavailable meanwhile.
forceRestart: false
# Gives the user admin the password of its Secret, which is created if it is missing. One node restarts twice.
resetAdmin: false

# Allows the upgrade with this revision to undo a change that Helm did not complete. The refusal names the number.
undoUnfinished: 0
# Stops all nodes. Their pods keep the volumes, for the repairs in the runbook.
maintenance: false

# Never two pods on one machine, and so never two replicas of a partition, or two voters. Turn it off only for a trial.
antiAffinity: true
# Nodes 1 to 3, the voters, must be in three zones; otherwise zones are a preference. Choose at the installation: volumes stay in their zone.
spreadVoters: false
# The label of a machine that is its node's rack. Reading it needs a ClusterRole.
# Empty: no ClusterRole, and the rack is the zone that Kubernetes 1.35 and later copy to the pod.
rackLabel: topology.kubernetes.io/zone
# Of the nodes' pods.
priorityClassName: ""
# Of all pods. On OpenShift, set the three ids to null.
podLabels: {} # such as {sidecar.istio.io/inject: "false"}
podAnnotations: {}
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}

tls:
  # The life of a certificate. It is renewed after two thirds. At least 45, because an alert begins 14 days before the end.
  days: 90
  # An issuer of cert-manager with a private CA, such as {name: my-ca, kind: Issuer}. Empty: the chart has its own CA.
  # Choose at the installation.
  issuerRef: {}
  # A ValidatingAdmissionPolicy, by which a pod can request only its own key. It needs Kubernetes 1.30, and rights beyond the namespace.
  keyPolicy: true

# A Service for each pod, for clients outside Kubernetes. In `host` and `annotations`, {id} stands for the number of the pod.
external:
  enabled: false
  type: LoadBalancer # on port 9094, and from 19393 on for further nodes of a pod; or NodePort
  host: "" # such as kafka-{id}.example.com; with NodePort, it can be one name or IPv4 address for all nodes
  firstNodePort: 31001 # of node 1; node N has this port + N - 1
  annotations: {}
  sourceRanges: [] # the networks that a load balancer accepts

# Adds the schema registry (HTTPS, port 9292) to the clients' Service.
registry:
  enabled: false

# Both serve HTTPS on port 8443, and each person or program logs in as a user of the cluster.
console:
  enabled: false
  hostNames: [] # further names in its URL, such as that of an Ingress
  args: [] # such as [--read-only]
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 1Gi}
gateway:
  enabled: false
  hostNames: []
  args: []
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}

# An idle pod in which the command `quorumlog` is logged in as admin.
admin:
  enabled: true
  # Empty: tools.resources. Unless you change their CPU, this pod requests 250m, for the load of `quorumlog chaos`.
  resources: {}

tieredStorage:
  url: "" # s3://BUCKET/PREFIX, gs://... or az://...
# The nodes' service account has the name of the StatefulSet.
serviceAccount:
  annotations: {} # such as eks.amazonaws.com/role-arn

monitoring:
  podMonitor: false # for the Prometheus operator; /metrics then needs a password, and shows names instead of pseudonyms
  alerts: false # a PrometheusRule; needs podMonitor
  runbookUrl: "" # where your team reads docs/runbook.md; each alert links to its section
  dashboard: false # a ConfigMap for Grafana's sidecar; needs podMonitor
  labels: {} # by which Prometheus selects them, such as {release: kube-prometheus-stack}

# Limits who can connect to the nodes. The lists have the form of `from` in a NetworkPolicy.
networkPolicy:
  enabled: false
  clients: [{podSelector: {}}] # all pods of this namespace
  monitoring: []

# The hooks, the containers beside each node, and the admin's pod.
tools:
  image: "" # by default `image`; set it if the nodes run an older version than the chart
  resources:
    requests: {cpu: 20m, memory: 64Mi}
    limits: {memory: 512Mi}
  apiServer: "" # HOST:PORT, if pods cannot use the Service `kubernetes`
  apiServerCa: kube-root-ca.crt # the ConfigMap with its ca.crt
