# See docs/guides/kubernetes.md. You must set image.repository and the addresses under `network`.

image:
  # Where you pushed the result of deploy/container/build.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The IPv4 addresses at which machines and BMCs reach the site. Set `loadBalancer` or `nodes`.
network:
  loadBalancer:
    # One address for all members.
    api: ""
    # Each address gets its own conductor or image cache.
    conductors: []
    imageCaches: []
    # The annotation that requests an address, such as metallb.io/loadBalancerIPs.
    # Default: the field spec.loadBalancerIP.
    addressAnnotation: ""
    annotations: {}
    class: ""
    # Must include the machines, the BMCs, the pods and the nodes. Default: no restriction.
    sourceRanges: []
    # Only for load balancers that forward to node ports.
    allocateNodePorts: false
  # Host ports on these nodes, such as {name: node-a, address: 10.0.7.5}. Each node gets a
  # conductor and an image cache.
  nodes: []

clusterDomain: cluster.local

# The id from `bessemer cluster status`. With it, members never found a second cluster.
clusterId: ""

# Stops the conductors, and keeps the members' pods idle, so that you can restore their volumes.
maintenance: false

# Twice the programs' defaults, because pods share CPUs and often have network volumes.
timing:
  heartbeatMilliseconds: 200
  electionTimeoutMilliseconds: 2000
  conductorLeaseMilliseconds: 6000

credentials:
  # Runs the job that creates missing Secrets and renews certificates. If false, supply them all.
  generate: true
  schedule: "17 3 * * *"
  # Certificates are renewed when a third of this period remains.
  certificateDays: 90
  # More DNS names or addresses for the members' certificates.
  extraHosts: []

rest:
  # Also serves the REST API at the members' external addresses, for ironic-python-agent and
  # clients outside Kubernetes.
  external: false

api:
  # 1, 3 or 5. Changing it does not change Raft's membership; follow docs/guides/kubernetes.md.
  replicas: 3
  # Confirms a change of `replicas`, as in "3-to-5".
  confirmResize: ""
  storage: {size: 10Gi, className: ""}

  # The remaining keys also exist under `conductor` and `imageCache`.

  # Overrides image.tag, as for an image with another ramdisk. All images must have one version.
  imageTag: ""
  # More keys of the configuration file; see docs/reference/configuration.md.
  config: {}
  # Avoid CPU limits: a throttled member or conductor misses heartbeats.
  resources:
    requests: {cpu: 250m, memory: 512Mi}
  # Whether replicas must run on different nodes: `required` or `preferred`.
  antiAffinity: required
  nodeSelector: {}
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []

conductor:
  ramdiskDir: /usr/share/bessemer/ramdisk
  # The volume for operation logs, such as {size: 1Gi, className: ""}. With {}, a new release gets
  # 1Gi, and an existing one keeps what it has. With false there is none, and a restart loses them.
  storage: {}
  config:
    fast_track: {enabled: true}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  antiAffinity: preferred

imageCache:
  # Leave room for downloads beyond config.cache_limit_bytes, by default 60% of this size.
  storage: {size: 100Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  antiAffinity: preferred

# A pod with the `bessemer` command and an administrator's certificate. It also makes backups, and its
# volume gets the one before each upgrade.
admin:
  enabled: true
  # An interval of 0 disables backups.
  backup: {intervalMinutes: 720, keep: 14, compress: true}
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 10m, memory: 64Mi}

# DHCP and TFTP, on the host network of nodes that are attached to the machines' network.
dnsmasq:
  # Such as {node: node-a, address: 10.0.7.5, range: "10.0.7.100,10.0.7.170"}. Ranges must not
  # overlap. Beside another DHCP server, use `range: proxy`.
  servers: []
  router: ""
  dns: []
  # More lines for dnsmasq.conf.
  extraConfig: ""

# Your NATS servers, with JetStream. Without a URL, no events are published.
nats:
  url: ""
  replicas: 1
  # A Secret with the keys that `files` names.
  secretName: ""
  username: ""
  # Maps keys of the conductor's [nats] to keys of the Secret, as in {password_file: password}.
  files: {}

telemetry:
  # The gRPC URL of an OpenTelemetry collector.
  otlpEndpoint: ""
  # A Secret with the collector's authority as ca.crt.
  otlpCaSecretName: ""

# For all pods.
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 6385
  runAsGroup: 6385
  fsGroup: 6385
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
