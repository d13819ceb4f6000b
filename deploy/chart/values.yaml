# A release needs a namespace of its own. The cell's files name its pods and the Service `peers`, and its certificates
# the Service `client`, so these names are fixed.
# Adds a Service of this name for clients, and begins the names of the archiver, the Jobs, the policy and the monitors.
# With TLS, add NAME.NAMESPACE.svc to the certificates. `nameOverride: NAME` stands for RELEASE-NAME.
fullnameOverride: ""
nameOverride: ""
# For all objects. Pods get the labels, too.
commonLabels: {}
commonAnnotations: {}

# `fastpaxos-live init --kubernetes NAMESPACE --out DIR` writes a Secret, and the next four values, which must fit it.
# The Secret with the cell's files. It is required: an id or a password drawn by the chart would change at each render.
existingSecret: ""
# 0 is a single cell, and any other number a cluster. Before you lower it, run `cluster remove` for the last cell.
cells: 0
# The full replicas of each cell. This number alone does not change the members.
replicas: 3
tls: false

# Further members of each cell, which vote but load no keys. `init --witness witness-0` sets their number.
# They stay out of the Service for clients. A restore skips them, and they copy its result.
witness:
  replicas: 0
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 256Mi}
  # Default: those of all pods. Its volume is as large as a full replica's.
  nodeSelector: {}
  tolerations: []

image:
  # .invalid is never a registry: there is no public image.
  repository: registry.invalid/fastpaxos-live
  # A tag, a digest such as "@sha256:...", or both. Default: the chart's appVersion.
  tag: ""
  pullPolicy: ""
  # Names of Secrets.
  pullSecrets: []
# The same in the form of a pod: [{name: registry}].
imagePullSecrets: []

# The Service for clients. Those in Sentinel mode or cluster mode are sent on to the pods' own names.
service:
  type: ClusterIP
  port: 7001
  nodePort: 0
  labels: {}
  annotations: {}
  # It also takes clusterIP, externalTrafficPolicy, ipFamilies, ipFamilyPolicy, loadBalancerClass, loadBalancerIP and
  # loadBalancerSourceRanges.

# Of a replica, and of a Job that restores one. The limit for data follows from the limit for memory.
# A limit for the processor would delay heartbeats.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 1Gi}
# A StatefulSet can't change these. To enlarge a volume, edit its claim.
storage:
  size: 10Gi
  # Default: the default storage class.
  className: ""
# The replicas' settings, such as FASTPAXOS_REDIS_MAXMEMORY_POLICY: allkeys-lru.
env: {}
# false lets the replicas of a cell share a node, for a trial.
separateNodes: true
# For the replicas. These replace the chart's spread over zones.
topologySpreadConstraints: []

# For all pods. On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
podLabels: {}
podAnnotations: {}
nodeSelector: {}
# The rule of separateNodes is added to it.
affinity: {}
tolerations: []
priorityClassName: ""
# Lists as in a pod, such as a volume with a bucket's CA, and AWS_CA_BUNDLE.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The account of the archiver and the Jobs, for a role at the cloud. The replicas need none.
serviceAccount:
  create: false
  # Default with `create`: archiver.
  name: ""
  annotations: {}

archive:
  # Starts the archiver: s3://BUCKET/FOLDER, gs://..., az://..., or /archive/FOLDER with existingClaim.
  url: ""
  # More options of `archive`, such as [--keep, 14d].
  args: []
  replicas: 1
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 512Mi}
  # A CronJob that runs `verify`, which reads and replays the whole archive.
  verify:
    enabled: true
    schedule: "17 3 * * 0"
    # Default: those of a replica.
    resources: {}
  # The Jobs get the next four, too.
  # Labels that the replicas don't get, such as azure.workload.identity/use: "true".
  podLabels: {}
  # A Secret whose keys are variables, such as AWS_ACCESS_KEY_ID.
  existingSecret: ""
  # An account that has a role at the cloud, in place of keys: the same as serviceAccount.name.
  serviceAccountName: ""
  # A ReadWriteMany claim, which is mounted at /archive.
  existingClaim: ""

restore:
  # Any number but 0 STOPS all replicas and the archiver, and restores each volume with a Job. Take `date +%s000`.
  # A volume that has served this generation refuses it, so a rollback of the release discards no data.
  generation: 0
  # An archive, one of its histories, or a backup in /archive; or a list with one for each cell. Default: archive.url.
  from: ""
  # A time in UTC, such as "2026-03-01 14:05", or an instance of a single cell. Default: the archive's end.
  until: ""
  # Gives up the volumes' later writes.
  discardNewer: false
  # Creates the volume claims, at a new site. They outlive the release.
  newClaims: false
  # An upgrade first rehearses the restore in a hook, and stops nothing if that fails. It needs a replica's resources.
  check: true
  # The rehearsal fails after so long.
  checkSeconds: 86400

# Runs a tool once. The Job is no part of the release, so that no upgrade repeats it:
#   helm template CHART -n NAMESPACE -f VALUES -s templates/job.yaml --set 'job.args={doctor}' | kubectl create -f -
job:
  # A command needs no address. `cluster add` and `cluster repair` get those of all cells.
  args: []
  # Default: the command, such as doctor or cluster-add.
  name: ""
  # Default: those of a replica, which `verify` and `undo` need.
  resources: {}

# These two need the Prometheus Operator. `labels` are those by which your Prometheus selects the object.
podMonitor:
  enabled: false
  # A Secret with the keys `username` and `password`, of a user from `ACL SETUSER prometheus on >PASSWORD +info`.
  existingSecret: ""
  interval: 15s
  labels: {}
alerts:
  enabled: false
  labels: {}

# Admits only the release's own pods, and those of these lists. An item is one of a NetworkPolicy's `from`, such as
# {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}.
networkPolicy:
  enabled: false
  # To the client port.
  clients: []
  # To the admin port, and to the archiver's metrics.
  monitors: []
