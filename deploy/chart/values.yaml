# The defaults start one server that keeps its data on a volume. docs/guide/kubernetes.md describes
# the other setups. A value has the same name as in kcp's chart if it means the same.
# As usual in Helm, a section is ignored unless its `enabled` is true.

# The DNS name or IPv4 address that clients use. It goes into the certificate, the kubeconfig and
# the URLs of workspaces. If it is empty, the server advertises the name of its Service, and the
# kubeconfig expects `kubectl port-forward`.
externalHostname: ""
# The port that clients use. Defaults to 443 with an Ingress or a Gateway, to service.nodePort for
# a Service of type NodePort, and otherwise to service.port.
externalPort: ""

# Replaces the name that the chart derives from the release.
fullnameOverride: ""

global:
  # Names of Secrets, as strings or as {name: ...}.
  imagePullSecrets: []

# The volume for the embedded SQLite store. It is not created if you use PostgreSQL or etcd, and
# `helm uninstall` does not delete it. Do not use a network file system such as NFS.
persistence:
  # After a restore: the name of the database file in /data to use instead of the original one.
  databaseFile: ""
  size: 8Gi
  storageClassName: ""
  # Use this PersistentVolumeClaim instead of creating one.
  existingClaim: ""

postgres:
  # Stores the data in PostgreSQL: postgres://user@host:5432/database, without the password.
  url: ""
  passwordSecretName: ""
  passwordSecretKeyName: password
  # A Secret with the CA of the database server. If it is set, the server requires TLS and verifies
  # the host name.
  caSecretName: ""
  caSecretKeyName: ca.crt

kcp:
  # More than one replica needs PostgreSQL or etcd.
  replicas: 1
  image: ghcr.io/ferroplane/ferroplane
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # The log verbosity: 0 logs warnings, 2 adds failed and slow requests, 3 all requests.
  v: "2"
  # The initial content: workspace-types, metrics-viewer.
  batteries: [workspace-types]
  homeWorkspaces:
    # Gives every user a private workspace, which `kubectl ws` creates. Off, as in kcp's chart.
    enabled: false

  etcd:
    # Stores the data in etcd: one or more URLs, separated by commas.
    serverAddress: ""
    # The prefix of all keys. Defaults to /registry.
    prefix: ""
    # For https://, set either tlsSecretName or clientCertificate.issuer.
    # A Secret with ca.crt, tls.crt and tls.key.
    tlsSecretName: ""
    clientCertificate:
      # A cert-manager Issuer whose CA has also signed etcd's own certificate.
      issuer: ""
      commonName: root

  # Applies to PostgreSQL and etcd. The embedded store only supports one server.
  leaderElection:
    enabled: true

  # Defaults to Recreate with the embedded store. With PostgreSQL or etcd, it defaults to a rolling
  # update that stops an old pod only after a new one is ready.
  strategy: {}

  # How a pod stops during a rolling update. With the strategy Recreate, it stops without waiting.
  shutdown:
    # How long it accepts new connections. This must be longer than your nodes and load balancers
    # take to notice that the pod is terminating.
    delaySeconds: 5
    # How long it then waits for HTTP/1 clients to close idle connections. Go and hyper close them
    # after 90 seconds.
    idleConnectionsSeconds: 95

  # The server keeps all objects in memory, and rejects writes once their JSON reaches half of the
  # memory limit.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 2Gi}

  # The server has ten minutes to load its store.
  startupProbe:
    httpGet: {path: /livez, port: https, scheme: HTTPS}
    periodSeconds: 1
    timeoutSeconds: 5
    failureThreshold: 600
  livenessProbe:
    httpGet: {path: /livez, port: https, scheme: HTTPS}
    periodSeconds: 10
    timeoutSeconds: 10
    failureThreshold: 6
  readinessProbe:
    httpGet: {path: /readyz, port: https, scheme: HTTPS}
    periodSeconds: 1
    timeoutSeconds: 5
    failureThreshold: 3

  podDisruptionBudget:
    enabled: false
    # Must be lower than the number of replicas, or no node could be drained.
    minAvailable: 1

  monitoring:
    # Needs the Prometheus operator. The scrape job is called "ferroplane".
    serviceMonitor:
      enabled: false
      # The labels by which your Prometheus selects ServiceMonitors.
      labels: {}
      interval: 30s

  # Serves CPU and heap profiles under /debug/pprof, to administrators.
  profiling:
    enabled: false

  # Static tokens in addition to the administrators', one `token,user,uid,"group,group"` per line.
  tokenAuth:
    enabled: false
    config: ""

  authorization:
    webhook:
      # A Secret whose key "kubeconfig" describes an authorization webhook.
      secretName: ""

  # `ferroplane start options` lists the flags. Do not put passwords here.
  extraFlags: []
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  # By default, the replicas prefer different nodes.
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  hostAliases:
    enabled: false
    values: []

  # These defaults meet the Pod Security Standard "restricted".
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containerSecurityContext:
    readOnlyRootFilesystem: true
    allowPrivilegeEscalation: false
    capabilities: {drop: [ALL]}

# The serving certificate. By default, the chart generates it with a CA, both valid for ten years.
certificates:
  # Use this Secret instead. It needs tls.crt, tls.key and ca.crt.
  existingSecret: ""
  certManager:
    # Let cert-manager issue the certificate. The server reloads it after a renewal.
    enabled: false
    # Your issuer, as {name: ..., kind: ...}. By default, the chart creates a CA and an Issuer.
    issuerRef: {}
    # Defaults to one year. cert-manager renews a certificate after two thirds of its lifetime.
    duration: ""
  # Set this if a public CA such as Let's Encrypt signs the certificate. The Secret then needs no
  # ca.crt, and the chart does not ask for localhost or the names of the Service.
  publiclyTrusted: false
  # Further names for the certificate.
  dnsNames: []
  ipAddresses: []
  # The fields privateKey and subject of cert-manager's Certificate.
  privateKeys: {}
  subject: {}

# The service account key and the tokens. By default, the chart generates them.
credentials:
  # Use this Secret instead. The server needs sa.key and tokens.csv, a ServiceMonitor needs
  # metrics-token, and the installation notes read admin.kubeconfig.
  existingSecret: ""

service:
  type: ClusterIP
  port: 6443
  annotations: {}
  nodePort: ""
  clusterIP: ""
  loadBalancerIP: ""
  loadBalancerClass: ""

# An Ingress for externalHostname. The controller must pass TLS through.
ingress:
  enabled: false
  ingressClassName: ""
  # These are for ingress-nginx, which also needs the flag --enable-ssl-passthrough.
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
    nginx.ingress.kubernetes.io/ssl-passthrough: "true"

# A TLSRoute for externalHostname. It needs Gateway API 1.5 or newer.
gateway:
  enabled: false
  # Either create a Gateway of this class,
  className: ""
  # or attach the route to existing Gateways that have a TLS listener in Passthrough mode.
  parentRefs: []

authentication:
  # A ConfigMap whose key "config.yaml" is an AuthenticationConfiguration. If it restricts anonymous
  # requests, it must allow /livez and /readyz for the probes.
  configMapRef:
    name: ""
  # A Secret whose key "ca.crt" verifies client certificates.
  clientCASecretName: ""

# A single OIDC issuer. For several, use authentication.configMapRef.
oidc:
  enabled: false
  issuerUrl: ""
  clientId: ""
  usernameClaim: sub
  usernamePrefix: "oidc:"
  groupClaim: groups
  # Without a prefix, anyone who can create the group system:masters at the issuer can do everything.
  groupsPrefix: "oidc:"
  # A Secret with the issuer's CA, unless that is a public one.
  caSecretName: ""
  caSecretKeyName: tls.crt

audit:
  enabled: false
  policy:
    dir: /etc/ferroplane/audit
    fileName: policy.yaml
    config: |
      apiVersion: audit.k8s.io/v1
      kind: Policy
      omitStages: [RequestReceived]
      rules:
        - level: None
          nonResourceURLs: ["/healthz*", "/livez*", "/readyz*", "/metrics"]
        - level: Metadata
  log:
    # By default, events go to standard output. To write audit.log instead, name a directory in
    # /data (with the embedded store) or in one of kcp.extraVolumeMounts. Pods on different nodes
    # must not share it.
    dir: ""
    # The rotation of that file, in days, MiB and files. Empty means the server's default.
    maxAge: ""
    maxSize: ""
    maxBackup: ""
  webhook:
    # A Secret whose key "kubeconfig" describes a webhook that also receives the events.
    secretName: ""
