# Build the image from deploy/Containerfile and push it to your registry.
image:
  repository: tagma
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes. Pod i needs the Secret RELEASE-node-i.
# Changing this value does not change the cluster's membership.
replicas: 4
# The size of the smallest group, which sets the disruption budget. 0 means all nodes.
groupSize: 0

# Only for a new cluster: an RFC 3339 time by which all pods will have started.
# After it, a pod with an empty volume rejoins under a new key.
bootstrapUntil: ""

ports:
  node: 7400
  metrics: 7401

# The node's configuration file. The keys are the flags of `tagma start`.
config:
  log-format: json
  memory: 1GiB
  # audit-log: /dev/stdout

storage:
  size: 20Gi
  className: ""

resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Set to false to try the chart with fewer hosts than pods.
onePodPerHost: true
# DoNotSchedule enforces an even spread, and needs a zone label on every host.
zoneSpread: ScheduleAnyway
nodeSelector: {}
tolerations: []

# Incremental backups on a volume of their own; see docs/operating/backup.md.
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
  keep: 24
  keepDaily: 14
  storage:
    size: 100Gi
    className: ""
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi}
