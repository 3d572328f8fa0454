# Kubernetes limits the length of names, so the chart shortens these, and adds a hash of the release's name.
# `helm template` shows the result.
#   - The CronJob RELEASE-backup, if the release's name has more than 45 characters.
#   - The Service RELEASE-gateway-metrics, if it has more than 47.
#   - The StatefulSet, and so the pods and the first part of the nodes' addresses, if it has more than 52,
#     unless Helm finds a StatefulSet with the full name.

# Build the image from deploy/Containerfile and push it to your registry.
image:
  repository: tagma
  # The default is the chart's appVersion. Quote a tag that looks like a number, because YAML reads 1.10 as 1.1.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes. Node i needs the Secret RELEASE-node-i. Without `zones`, it runs in the pod RELEASE-i, and has the
# address RELEASE-i.RELEASE.NAMESPACE.svc. This value must match the cluster: changing it does not change the membership.
replicas: 4
# The size of the smallest group, which sets the disruption budget. Kubernetes may evict as many pods at a time as such a
# group can lose: one of four, two of six or seven, and three of nine. 0 means all nodes, with a budget of f, which is
# one of six and two of nine. Pods that are down count against the budget, so it allows no eviction while one of three
# zones is down. It cannot see that a running node lies.
groupSize: 0
# Values of the hosts' label topology.kubernetes.io/zone, as for `tagma init --zones`; see values-three-zones.yaml.
# Each zone gets a StatefulSet, named RELEASE-a, RELEASE-b and so on, and node i runs only in zone i modulo their number.
# This value cannot change after the installation, because the nodes would get new addresses and empty volumes.
# Without it, the cluster does not know its nodes' zones, so it can neither spread groups over them nor warn of one.
zones: []

# Only for a new cluster: an RFC 3339 time by which all pods will have started.
# After it, a pod with an empty volume rejoins under a new key.
bootstrapUntil: ""

ports:
  node: 7400
  metrics: 7401
  gateway: 2379
  gatewayMetrics: 2381
  dynamodb: 8000

# The node's configuration file. The keys are the flags of `tagma start`.
config:
  log-format: json
  memory: 1GiB
  # audit-log: /dev/stdout

# Each node's volume. `tagma plan` estimates its size. With `zones`, the storage class needs
# volumeBindingMode: WaitForFirstConsumer, so that a volume is created in its pod's zone.
storage:
  size: 20Gi
  className: ""

# For each node. It lowers config.memory to three quarters of the memory limit, and leaves the rest to the page cache.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Set to false to try the chart with fewer hosts than pods.
onePodPerHost: true
# For the gateways, and for the nodes without `zones`. DoNotSchedule enforces an even spread, and needs a zone label on every host.
zoneSpread: ScheduleAnyway

# For the nodes' pods and their Service. The gateways and the backups have such values of their own.
podAnnotations: {}
serviceAnnotations: {}
extraVolumes: []
extraVolumeMounts: []

# For the pods of the nodes, the gateways and the backups.
nodeSelector: {}
tolerations: []
priorityClassName: ""

# Certificate authorities, as PEM text, that backups and restores trust besides the public ones.
# Use --set-file caBundle=FILE.
caBundle: ""

# Has the Prometheus Operator scrape the nodes and the gateways, with the labels that the alerts expect.
# Without that operator, scrape the Services' ports named metrics.
serviceMonitor:
  enabled: false
  interval: 15s
  # Those by which your Prometheus selects its ServiceMonitors.
  labels: {}

# Gateways that serve etcd's API over TLS, behind the Service RELEASE-gateway. They pick up a renewed certificate
# without a restart. After a change of their image or settings, `helm upgrade` replaces them one at a time.
gateway:
  enabled: false
  replicas: 2
  # Holds the files of a client directory. The default is RELEASE-client. Its key needs the admin right to compact, as
  # Kubernetes and auto-compaction-retention do, and to manage users: tagma client add --grant KEYSPACE=admin.
  secretName: ""
  # Holds tls.crt, tls.key and ca.crt. The default is RELEASE-gateway-tls.
  tlsSecretName: ""
  # Clients need a certificate from ca.crt. With false, the keyspace must have authentication enabled.
  clientCertificates: true
  # The URL of the only member in the member list, which every gateway reports as the leader. Set it if clients connect
  # under another name, such as a load balancer's. The default is https://RELEASE-gateway.NAMESPACE.svc:PORT.
  advertise: ""
  # DynamoDB's API, with the same certificate; see docs/guides/dynamodb.md.
  dynamodb:
    enabled: false
    # Turns etcd's API off, so that neither ca.crt nor authentication is needed.
    only: false
    # Each holds the files of a client directory whose key applications may use. The default is the gateways' own key.
    # One of them needs --grant dynamodb=admin to alter and delete tables, and to build indexes.
    secretNames: []
  # The gateway's configuration file. The keys are the flags of `tagma gateway`.
  config:
    log-format: json
  service:
    type: ClusterIP
    # None makes the Service headless.
    clusterIP: ""
    annotations: {}
  # A gateway holds at most half of its memory limit for clients, and refuses calls beyond that.
  resources:
    requests: {cpu: 250m, memory: 1Gi}
    limits: {memory: 1Gi}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

# Incremental backups on a volume of their own, which `helm uninstall` keeps, or in S3; see docs/operating/backup.md.
backup:
  enabled: false
  schedule: "17 * * * *"
  # Holds the files of a client directory with the backup right. The default is RELEASE-backup.
  secretName: ""
  # s3://BUCKET/PREFIX. The volume then holds only a cache and working copies.
  url: ""
  # Holds AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_ENDPOINT_URL and the like.
  s3SecretName: ""
  # For a web identity in place of those keys.
  serviceAccountName: ""
  # age's public keys.
  encryptTo: []
  # Each job deletes all backups but so many of the newest, and the last one of so many days.
  keep: 24
  keepDaily: 14
  # Each job first deletes the backups that are known to be damaged. Set this only until the damage is gone,
  # because later damage would lose you the chance to copy its files back. It needs an existing series.
  pruneDamaged: false
  storage:
    size: 100Gi
    className: ""
  # The memory limit decides on how many groups a backup works at once: 2Gi allows five. `tagma plan` says what more need.
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

# Only while a new cluster is restored from a backup; see docs/operating/containers.md.
# The Secret RELEASE-restore holds the signed proposal restore.txt, and age's secret key backup.key.
restore:
  # An s3:// URL, or a directory in extraVolumeMounts or backup.extraVolumeMounts. While it is set, the nodes' pods
  # have backup's s3SecretName, serviceAccountName, podAnnotations and extra volumes, also if backups are not enabled.
  # A pod has one service account for all its containers, so outside EKS the running node may have that identity too.
  url: ""
  # With false, backup.key is not needed.
  encrypted: true
  # The flags for revisions that the proposal was written with, such as --mark-compacted.
  extraArgs: []
