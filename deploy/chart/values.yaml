# docs/guides/install/kubernetes.md explains these values, and values.schema.json checks them.

# For the `condition` of a parent chart.
enabled: true
# Replaces "klamm" in the names of the objects, or their whole name. Choose these at the installation.
nameOverride: ""
fullnameOverride: ""
# For all objects and pods. The claims of volumes do not get them.
commonLabels: {}
commonAnnotations: {}
# Further objects, which may use Helm's templates.
extraObjects: []

image:
  # Klamm is in no public registry: build the image, and push or load it.
  repository: localhost/klamm
  # Empty takes the chart's version.
  tag: ""
  # Pins the image, as sha256:…
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of nodes. Each is a broker, and its id is the number of its pod.
replicas: 3
# The number of voters in the metadata quorum: 1, 3 or 5. 0 takes 3, or 1 below three nodes without separate controllers.
controllers: 0
separateControllers:
  # Gives the controllers pods of their own, in place of the first nodes. Choose this at the installation.
  enabled: false
  storage:
    size: 5Gi
    # Empty takes the class of the brokers.
    className: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
# The ids of nodes that were emptied with `klamm broker decommission`. `replicas` can shrink only by these.
decommissioned: []
# Empty lets the first controller draw an id when it creates the cluster.
clusterId: ""
clusterDomain: cluster.local

# Settings of the nodes, under Kafka's names.
settings: {}

storage:
  size: 20Gi
  # Empty takes the default class.
  className: ""
  # Further volumes of each broker, such as [{size: 100Gi, className: fast}]. Choose them at the installation.
  extraDisks: []

# The `labels` and `annotations` of the service that clients connect to.
service: {}

racks:
  # Spreads the nodes over zones, and the replicas of each partition with them.
  enabled: false
  # The pod's label that names its zone. Kubernetes 1.35 copies it from the machine.
  podLabel: topology.kubernetes.io/zone

tls:
  # A secret with tls.crt, tls.key and ca.crt. With it all listeners speak TLS.
  secretName: ""

auth:
  # A secret with the passwords `node`, `admin` and, for the registry and Connect, `api`.
  # With it all listeners ask for a SCRAM login, and ACLs are in force.
  secretName: ""
  mechanism: SCRAM-SHA-512
  # Raise this after a change of the secret. The passwords then go into the cluster, and all pods restart.
  revision: 0
  # The nodes' user and its key in the secret: node or node-b. They get a new password by changing to the other.
  nodeUser: node
  # With an issuer, the brokers also accept the tokens of this OpenID provider.
  oauth:
    issuer: ""
    jwksUrl: ""
    audience: ""
    nameClaim: sub
    # The claim whose values ACLs can name as Group:NAME.
    groupsClaim: ""
    # A secret whose ca.crt has issued the provider's certificate. Empty trusts the public authorities.
    caSecretName: ""

# Adds `tls` or `auth` to a running cluster, in three upgrades. Keep these values afterwards.
securityChange:
  # The protocols that the cluster has spoken before, oldest first, such as [PLAINTEXT].
  from: []
  # open, then switch, then close.
  step: ""

# By name, each with `partitions`, `replicationFactor` and `settings`.
topics: {}
# By name, each with `secretName`, `secretKey` (password), `acls` and `quotas`.
users: {}
# Further ACLs, as `klamm apply` takes them.
acls: []
# The jobs that apply these three, and changed passwords.
provisioning:
  # Removes every ACL that the values do not have.
  pruneAcls: false
  # Applies settings that can destroy records, such as a shorter retention.
  allowDataLoss: false
  resources:
    requests: {cpu: 50m, memory: 64Mi}

networkPolicy:
  enabled: false
  # Lists of a NetworkPolicy's peers. The release's own pods are always admitted.
  # The brokers, the registry and the REST proxy. The default is all pods of the namespace.
  clients: [{podSelector: {}}]
  # The console, Connect, the registry and the REST proxy.
  http: []
  # The metrics. With monitoring.podMonitor, this includes Connect's port.
  monitoring: []

external:
  # Gives each node a service of its own, for clients outside of Kubernetes.
  enabled: false
  type: NodePort
  # The host that clients reach a node by, where {id} stands for its id. Empty takes the machine's address.
  host: ""
  # With NodePort, node N has this port plus N. A load balancer has port 9094.
  firstNodePort: 30092
  # {id} works here too.
  annotations: {}
  sourceRanges: []
  # Without `auth`, everybody who reaches these ports can read, write and delete.
  allowAnonymous: false

monitoring:
  # These two need the Prometheus operator.
  podMonitor: false
  alerts: false
  # A secret with the `username` and `password` with which Prometheus scrapes the Connect workers. The default is the
  # user `api`. With connect.rights, the workers are scraped only if this names a user with DESCRIBE on the cluster.
  connectSecretName: ""
  # A ConfigMap that Grafana's sidecar finds.
  dashboard: false
  labels: {}

# The time in which a node hands over its partitions and closes its files. For up to half of it, the node first waits
# for other nodes that have to catch up.
terminationGracePeriodSeconds: 180
# A rolling update waits so long after a node is in sync, so that clients find it before the next one stops.
minReadySeconds: 10

# The values of a pod. Here they are the nodes'. Each part below takes them too, and so do `provisioning` and
# `separateControllers`, which has the nodes' by default.
resources:
  requests: {cpu: 250m, memory: 512Mi}
# These two replace the preference for one node on each machine, and the spreading of `racks`.
affinity: {}
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
env: []
envFrom: []
volumes: []
volumeMounts: []
sidecars: []

# For all pods, unless a part names its own.
serviceAccountName: ""
# For all pods. On OpenShift set the three ids to null.
podSecurityContext:
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
# Replaces single fields of the containers' security context.
containerSecurityContext: {}

registry:
  enabled: false
  replicas: 1
  # Callers log in as themselves, and ACLs give rights on subjects. Otherwise they share the user `api`.
  rights: false
  # The `labels` and `annotations` of its service. Connect, the REST proxy and the console have this too.
  service: {}
  settings: {}
  resources:
    requests: {cpu: 50m, memory: 64Mi}

connect:
  enabled: false
  replicas: 1
  # Callers log in as themselves, and ACLs give rights on connectors. Otherwise they share the user `api`.
  rights: false
  settings: {}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # For the secrets and files of connectors.
  env: []
  volumes: []
  volumeMounts: []

rest:
  enabled: false
  replicas: 1
  settings: {}
  resources:
    requests: {cpu: 50m, memory: 128Mi}

console:
  enabled: false
  # With logins, more than one needs single sign-on.
  replicas: 1
  readOnly: false
  # The names under which browsers open it, beside localhost and its service.
  hosts: []
  # The address at which browsers open it behind a proxy, such as https://kafka.example.com.
  publicUrl: ""
  # An Ingress for the public URL.
  ingress:
    enabled: false
    className: ""
    annotations: {}
    tlsSecretName: ""
    # Without `auth`, everybody who reaches it can read, write and delete.
    allowAnonymous: false
  # With a client id, visitors log in at the provider of auth.oauth.
  oidc:
    clientId: ""
    # A secret with the key client-secret and, for more than one console, session-secret.
    secretName: ""
    # Further klamm.console.oidc.* settings without that prefix, such as `scope`.
    settings: {}
  # Rules by name, such as personal: {topics: [customers], fields: [email]}.
  masks: {}
  # Further options of `klamm console`.
  args: []
  resources:
    requests: {cpu: 50m, memory: 64Mi}

scheduler:
  # The topics whose delayed records are delivered. Each gets its inbox and schedulers of its own.
  topics: []
  # The second is a standby.
  replicas: 2
  # Further options of `klamm schedule run`, such as --max-rate=500.
  args: []
  resources:
    requests: {cpu: 100m, memory: 256Mi}

backup:
  enabled: false
  # A bucket's URL, or a folder on one of the volumes below.
  to: ""
  # The store's settings, such as endpoint and credentials.file.
  store: {}
  # Further options of `klamm backup`, such as --retention=30d.
  args: []
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # For credentials, the key of an encrypted backup, and a folder.
  env: []
  volumes: []
  volumeMounts: []
