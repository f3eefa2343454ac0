# The settings of the chart. docs/deploy.md is the how-to.

image:
  # Required: no image is published. Build one from the folder `container` of `./x package`.
  repository: ""
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Such as [{name: my-registry}].
  pullSecrets: []

# Nodes. Three survive the loss of one. Before you lower this number, remove the stores of the last pods.
replicas: 3

# "1", "1ttl" or "2". Fixed by the first start.
apiVersion: "1"

# The text of each node's configuration file (docs/config.md). A change restarts the nodes, one at a time.
config: ""

# Further flags of `pontoon start`, and further variables in the form of a container's `env`.
extraArgs: []
extraEnv: []

# A node sizes its cache and its threads by the limits.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

# The volume of each node. Kubernetes allows no change of these after the installation.
storage:
  size: 20Gi
  # By default the cluster's default class.
  className: ""

tls:
  # A secret with ca.crt, tls.crt and tls.key, as cert-manager writes it. Empty: plain text, and no access control.
  secretName: ""

# How strictly the pods are spread: DoNotSchedule or ScheduleAnyway.
spread:
  hosts: DoNotSchedule
  # DoNotSchedule needs the label topology.kubernetes.io/zone on the machines.
  zones: ScheduleAnyway

# A pod that is told to stop goes on for up to so long while a region needs it for a majority.
stopWaitSeconds: 600

monitoring:
  # Creates a PodMonitor for the Prometheus Operator. The pods have the annotations prometheus.io/* in any case.
  podMonitor: false
  # Creates a PrometheusRule with this text: --set-file monitoring.rules=ops/prometheus/alerts.yml
  rules: ""
  # Labels by which your Prometheus selects both.
  labels: {}

clusterDomain: cluster.local
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
