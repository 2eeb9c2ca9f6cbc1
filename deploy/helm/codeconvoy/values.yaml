# docs/guides/kubernetes.md has examples. Secrets are never values: the chart only names Secrets that exist.

# The image of deploy/Dockerfile. None is published, so push it to a registry of your own.
image:
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

kafka:
  # HOST:PORT, separated by commas.
  bootstrapServers: ""
  # Its key `options` holds CONVOY_KAFKA_OPTIONS. All keys are also files in /etc/codeconvoy/kafka.
  existingSecret: ""

# Set one of the two.
redis:
  # A URL without a password.
  url: ""
  # Its key `url` holds CONVOY_REDIS. All keys are also files in /etc/codeconvoy/redis.
  existingSecret: ""

# Secrets for private repositories. Each has the key `git-credentials` for HTTPS, or `ssh-privatekey` and
# `known_hosts` for SSH. All keys are files in /etc/codeconvoy/git, and git includes the one named `gitconfig`.
git:
  # May push. Only the git worker and `tickets` get it.
  writeSecret: ""
  # May only fetch. The other workers and the board get it: each keeps a mirror of its own.
  readSecret: ""

# Begins the names of all topics, consumer groups and Redis keys.
prefix: convoy
# Of every topic, and so the most pods that a role other than `runner` can use. Fixed when the topics are created.
partitions: 12

# The text of the roles file: --set-file roles=roles.toml
roles: ""
# The files that its `prompt_file` fields name, by name.
promptFiles: {}

# The pod options of all pods. `sandbox` overrides them, and each component, worker and the board overrides
# both. Maps are merged. `envFromSecrets`, `volumes` and `volumeMounts` add up; other lists are replaced.
defaults:
  replicas: 1
  # How long running tasks may take to finish when their pod is stopped. The pod gets a minute more.
  graceSeconds: 120
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 2Gi }
  # NAME: value, or NAME: { secretKeyRef: { name: …, key: … } }. See docs/reference/settings.md.
  # Set the bounds of a shared fleet here (docs/guides/shared-fleet.md):
  #   CONVOY_ALLOW_REPOSITORIES: "https://github.com/acme/*"
  #   CONVOY_ALLOW_BRANCHES: "convoy/*"
  #   CONVOY_ALLOW_MERGE: "false"
  #   CONVOY_MAX_PRIORITY: "10"
  #   CONVOY_MAX_OPEN_JOBS: "20"
  #   CONVOY_MAX_QUEUED_JOBS: "1000"
  env: {}
  # Secrets whose keys all become variables.
  envFromSecrets: []
  # Replaces kafka.existingSecret, to give a process a Kafka user of its own.
  kafkaSecret: ""
  # The source of the volume for mirrors and the results of `prepare`. Default: an emptyDir.
  cacheVolume: {}
  volumes: []
  volumeMounts: []
  disruptionBudget:
    enabled: true
    maxUnavailable: 1
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    seccompProfile: { type: RuntimeDefault }
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: { drop: [ALL] }
  # A worker can get the identity of a cloud through it: see docs/guides/models.md#clouds.
  serviceAccountName: ""
  priorityClassName: ""
  runtimeClassName: ""
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # Default: the pods of a Deployment prefer different nodes.
  topologySpreadConstraints: []

# The pod options of workers with sandboxes: the runner and coding agents.
sandbox:
  # An existing namespace for these pods, which need the Pod Security level `privileged`. The release's own
  # can then be `restricted`. Their Secrets must be there, too. Default: the release's namespace.
  namespace: ""
  # The stage `agents` of deploy/Dockerfile, or an image with your project's toolchain on top of it.
  image: {}
  graceSeconds: 540
  # Checkouts are in memory. Each of a pod's four agents may use 4 GB, and so may each check.
  # For a larger check, raise the limit below, and add: env: { CONVOY_CHECK_MEMORY_MEGABYTES: "8192" }
  resources:
    requests: { cpu: "1", memory: 4Gi }
    limits: { memory: 18Gi }
  # A sandbox creates namespaces and mounts a /proc of its own, which the default profiles forbid.
  securityContext:
    procMount: Unmasked
    seccompProfile: { type: Unconfined }
    appArmorProfile: { type: Unconfined }

# Pod options.
components:
  orchestrator: {}
  projector: {}
  detector: {}

# A Deployment for each role. Besides pod options, a worker takes:
#   enabled       false leaves it out
#   sandbox       true for a coding agent from a package; those that ship or are in `roles` are detected
#   autoscaling   { maxReplicas, minReplicas: 1, tasksPerPod: the role's concurrency }; needs KEDA
workers:
  git: {}
  merge: {}
  runner: {}
  # claude-code:
  #   envFromSecrets: [anthropic]

# Workers for the repositories that need other tools: docs/guides/pools.md. The first pool that matches gets a
# job, and `workers` get the rest. A pool takes pod options, which override `sandbox`. It has a runner, and the
# roles that its own `workers` lists.
pools: []
  # - name: api
  #   repositories: ["https://github.com/acme/api-*"]
  #   image: { repository: registry.example.com/convoy-jdk }
  #   workers:
  #     claude-code: { envFromSecrets: [anthropic] }

# It also takes pod options.
board:
  enabled: false
  # Its key `token` holds CONVOY_BOARD_TOKEN.
  existingSecret: ""
  readOnly: false
  # Further names under which browsers reach it, besides localhost, its Service and its Ingress.
  allowedHosts: []
  graceSeconds: 0
  ingress:
    # An Ingress is created if this is set.
    host: ""
    className: ""
    tlsSecret: ""
    annotations: {}

# `convoy tickets`, which works through labelled issues. It also takes pod options: give it the forge's token
# by `envFromSecrets`, and on a Kafka with ACLs a `kafkaSecret` with the rights of `convoy acl operator`.
tickets:
  # OWNER/NAME or URLs, all on one forge. It is deployed if there are any.
  repositories: []
  label: convoy
  # These two identify the group: convoy status tickets/backlog
  group: backlog
  owner: tickets
  # Further options, such as [--ci, --budget=300, --max-prs=5].
  extraArgs: []
  # A second one would only repeat the polls.
  replicas: 1
  graceSeconds: 0

monitoring:
  # These two need the Prometheus Operator. `labels` are those by which your Prometheus selects them.
  podMonitor:
    enabled: false
    interval: 15s
    labels: {}
  alerts:
    enabled: false
    labels: {}
  # PromQL label matchers for this fleet's series, in alerts and KEDA's queries. Default: the PodMonitor's job.
  selector: ""

# For workers with `autoscaling`.
keda:
  # The Prometheus that scrapes this fleet.
  prometheusAddress: ""
  # Further metadata of KEDA's Prometheus trigger, such as authModes, and its TriggerAuthentication.
  metadata: {}
  authenticationRef: {}
  # How long fewer pods must have been enough before one is stopped.
  scaleDownSeconds: 300
