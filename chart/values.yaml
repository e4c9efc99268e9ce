# See doc/containers.md.
image:
  repository: ""  # required: where you have pushed the image of the Dockerfile
  tag: ""  # default: the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []

# 1, or 3 and more. Run `dfs retire` for a pod before you lower this.
replicas: 1
# Each pod needs a node of its own, because dfs takes a pod for a machine. Turn it off only for a trial.
onePodPerNode: true

# Of each pod. Kubernetes does not let an upgrade change these.
volumes:
  count: 1
  size: 100Gi
  storageClass: ""  # default: that of the cluster

# The name of your Secret with DFS_ACCESS_KEY, DFS_SECRET_KEY and DFS_BUCKETS. All its entries become variables.
existingSecret: ""

extraArgs: []  # flags of `dfs serve`, such as --domain=s3.example.org
env: {}  # settings, such as DFS_TRASH: 30d
extraVolumes: []  # such as a Secret for --cert or --disk-key-file
extraVolumeMounts: []

service:
  type: ClusterIP
  port: 9000
  httpsPort: 9443
  annotations: {}
clusterDomain: cluster.local

resources:
  requests:
    cpu: 250m
    memory: 1Gi  # the transfers of a busy gateway alone may hold 512 MiB
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 900
  runAsGroup: 900
  fsGroup: 900
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
podAnnotations: {}
nodeSelector: {}
tolerations: []
