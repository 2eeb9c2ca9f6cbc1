# A whole fleet on one machine: docker compose -f deploy/compose.yaml up -d --build
#
# The roles that need no model run by default. The others are in the profiles `models` and `agents`:
#   ANTHROPIC_API_KEY=… OPENAI_API_KEY=… docker compose -f deploy/compose.yaml --profile agents up -d --build
# docs/guides/deployment.md lists all profiles.
# Repositories go into CONVOY_REPOSITORIES on the host (./repositories beside this file by default) and
# are named as /repositories/NAME in a job. CONVOY_UID must own them: git refuses other people's.
#   docker compose -f deploy/compose.yaml run --rm convoy run /repositories/job.yaml
# Before you share the fleet, set its bounds (docs/guides/shared-fleet.md):
#   export CONVOY_ALLOW_REPOSITORIES='/repositories/*' CONVOY_ALLOW_BRANCHES='convoy/*'
#   export CONVOY_MAX_PRIORITY=10 CONVOY_MAX_OPEN_JOBS=20
name: codeconvoy

x-process: &process
  image: codeconvoy:0.7.0-dev2
  # The service `image` builds it.
  pull_policy: never
  user: "${CONVOY_UID:-1000}:${CONVOY_GID:-1000}"
  environment: &environment
    CONVOY_KAFKA: kafka:9092
    CONVOY_REDIS: redis://redis:6379/0
    CONVOY_PREFIX: ${CONVOY_PREFIX:-convoy}
    CONVOY_PARTITIONS: ${CONVOY_PARTITIONS:-12}
    CONVOY_CEILING_JOB_USD: ${CONVOY_CEILING_JOB_USD:-0}
    CONVOY_CEILING_OWNER_DAY_USD: ${CONVOY_CEILING_OWNER_DAY_USD:-0}
    CONVOY_CEILING_FLEET_DAY_USD: ${CONVOY_CEILING_FLEET_DAY_USD:-0}
    CONVOY_ALLOW_CI: ${CONVOY_ALLOW_CI:-true}
    CONVOY_ALLOW_MERGE: ${CONVOY_ALLOW_MERGE:-true}
    CONVOY_ALLOW_REPOSITORIES: ${CONVOY_ALLOW_REPOSITORIES:-}
    CONVOY_ALLOW_BRANCHES: ${CONVOY_ALLOW_BRANCHES:-}
    CONVOY_POOLS: ${CONVOY_POOLS:-}
    CONVOY_MAX_PRIORITY: ${CONVOY_MAX_PRIORITY:-}
    CONVOY_MAX_OPEN_JOBS: ${CONVOY_MAX_OPEN_JOBS:-}
    CONVOY_MAX_QUEUED_JOBS: ${CONVOY_MAX_QUEUED_JOBS:-}
    CONVOY_CHECK_MEMORY_MEGABYTES: ${CONVOY_CHECK_MEMORY_MEGABYTES:-}
    CONVOY_ROLES: /etc/codeconvoy/roles.toml
    CONVOY_CACHE: /var/cache/codeconvoy
    # Running agents get this long to finish when their container is stopped.
    CONVOY_GRACE_SECONDS: 120
    # A collector's URL; empty: nothing is traced.
    CONVOY_OTEL_ENDPOINT: ${CONVOY_OTEL_ENDPOINT:-}
  volumes:
    - ./roles.toml:/etc/codeconvoy/roles.toml:ro
  depends_on: &needed
    image:
      condition: service_started
    kafka:
      condition: service_healthy
    redis:
      condition: service_healthy
  restart: unless-stopped
  # A minute more than CONVOY_GRACE_SECONDS, to hand over the rest.
  stop_grace_period: 180s

x-openai: &openai
  OPENAI_API_KEY: ${OPENAI_API_KEY:-}
  OPENAI_BASE_URL: ${OPENAI_BASE_URL:-}
  AZURE_OPENAI_API_KEY:

x-anthropic: &anthropic
  ANTHROPIC_API_KEY: ${ANTHROPIC_API_KEY:-}
  ANTHROPIC_AUTH_TOKEN: ${ANTHROPIC_AUTH_TOKEN:-}
  ANTHROPIC_CUSTOM_HEADERS: ${ANTHROPIC_CUSTOM_HEADERS:-}
  ANTHROPIC_BASE_URL: ${ANTHROPIC_BASE_URL:-}
  # Without a value, a variable is passed only if it is set: the clouds' libraries take an empty one for a value.
  CLAUDE_CODE_USE_BEDROCK:
  CLAUDE_CODE_USE_MANTLE:
  CLAUDE_CODE_USE_VERTEX:
  CLAUDE_CODE_USE_FOUNDRY:
  CLAUDE_CODE_USE_ANTHROPIC_AWS:
  CLAUDE_CODE_USE_ANTHROPIC_GOOGLE_CLOUD:
  CLAUDE_CODE_USE_GATEWAY:
  CLAUDE_CODE_SKIP_BEDROCK_AUTH:
  CLAUDE_CODE_SKIP_MANTLE_AUTH:
  CLAUDE_CODE_SKIP_VERTEX_AUTH:
  CLAUDE_CODE_SKIP_FOUNDRY_AUTH:
  ANTHROPIC_MODEL:
  ANTHROPIC_DEFAULT_OPUS_MODEL:
  ANTHROPIC_DEFAULT_SONNET_MODEL:
  ANTHROPIC_DEFAULT_HAIKU_MODEL:
  ANTHROPIC_BEDROCK_BASE_URL:
  ANTHROPIC_BEDROCK_MANTLE_BASE_URL:
  ANTHROPIC_SMALL_FAST_MODEL_AWS_REGION:
  AWS_ENDPOINT_URL:
  AWS_ENDPOINT_URL_BEDROCK_RUNTIME:
  AWS_USE_FIPS_ENDPOINT:
  AWS_REGION:
  AWS_DEFAULT_REGION:
  AWS_BEARER_TOKEN_BEDROCK:
  AWS_ACCESS_KEY_ID:
  AWS_SECRET_ACCESS_KEY:
  AWS_SESSION_TOKEN:
  ANTHROPIC_VERTEX_BASE_URL:
  ANTHROPIC_VERTEX_PROJECT_ID:
  CLOUD_ML_REGION:
  ANTHROPIC_FOUNDRY_BASE_URL:
  ANTHROPIC_FOUNDRY_RESOURCE:
  ANTHROPIC_FOUNDRY_API_KEY:
  ANTHROPIC_FOUNDRY_AUTH_TOKEN:
  AZURE_TENANT_ID:
  AZURE_CLIENT_ID:
  AZURE_CLIENT_SECRET:

x-model: &model
  <<: *process
  profiles: [models]
  environment:
    <<: [*environment, *openai, *anthropic]

x-git-volumes: &git-volumes
  - ./roles.toml:/etc/codeconvoy/roles.toml:ro
  - ${CONVOY_REPOSITORIES:-./repositories}:/repositories
  - cache:/var/cache/codeconvoy

# Reaches forges and remotes. Each token comes with all variables that may name its host.
x-remote: &remote
  <<: *process
  environment:
    <<: *environment
    GIT_CONFIG_GLOBAL: /etc/codeconvoy/gitconfig
    GH_HOST: ${GH_HOST:-}
    GITHUB_SERVER_URL: ${GITHUB_SERVER_URL:-}
    GITEA_ACTIONS: ${GITEA_ACTIONS:-}
    GH_TOKEN: ${GH_TOKEN:-}
    GITHUB_TOKEN: ${GITHUB_TOKEN:-}
    GH_ENTERPRISE_TOKEN: ${GH_ENTERPRISE_TOKEN:-}
    GITHUB_ENTERPRISE_TOKEN: ${GITHUB_ENTERPRISE_TOKEN:-}
    GITLAB_HOST: ${GITLAB_HOST:-}
    GITLAB_URI: ${GITLAB_URI:-}
    GL_HOST: ${GL_HOST:-}
    GITLAB_URL: ${GITLAB_URL:-}
    CI_SERVER_URL: ${CI_SERVER_URL:-}
    GITLAB_SSH_HOST: ${GITLAB_SSH_HOST:-}
    GITLAB_TOKEN: ${GITLAB_TOKEN:-}
    GITLAB_ACCESS_TOKEN: ${GITLAB_ACCESS_TOKEN:-}
    GITEA_INSTANCE_URL: ${GITEA_INSTANCE_URL:-}
    GITEA_INSTANCE_SSH_HOST: ${GITEA_INSTANCE_SSH_HOST:-}
    GITEA_TOKEN: ${GITEA_TOKEN:-}
    GH_TOKEN_COMMAND: ${GH_TOKEN_COMMAND:-}
    GH_ENTERPRISE_TOKEN_COMMAND: ${GH_ENTERPRISE_TOKEN_COMMAND:-}
    GITLAB_TOKEN_COMMAND: ${GITLAB_TOKEN_COMMAND:-}
    GITEA_TOKEN_COMMAND: ${GITEA_TOKEN_COMMAND:-}
  volumes:
    - ./roles.toml:/etc/codeconvoy/roles.toml:ro
    - ${CONVOY_REPOSITORIES:-./repositories}:/repositories
    - cache:/var/cache/codeconvoy
    - ./helm/codeconvoy/files/gitconfig:/etc/codeconvoy/gitconfig:ro
    - ${CONVOY_GIT_SECRETS:-no-git-secrets}:/etc/codeconvoy/git:ro

x-sandbox: &sandbox
  <<: *process
  # Agents and checks need the same tools: CONVOY_SANDBOX_IMAGE names an image with your project's.
  image: ${CONVOY_SANDBOX_IMAGE:-codeconvoy:0.7.0-dev2}
  pull_policy: missing
  volumes: *git-volumes
  # A sandbox needs namespaces and a /proc of its own, which Docker forbids by default.
  security_opt: ["seccomp:unconfined", "apparmor:unconfined", "systempaths=unconfined"]

x-agent: &agent
  <<: *sandbox
  image: ${CONVOY_SANDBOX_IMAGE:-codeconvoy-agents:0.7.0-dev2}
  depends_on:
    <<: *needed
    agents-image:
      condition: service_started

services:
  # These two only build. If several services build the same tag at once, all but one can fail.
  image:
    image: codeconvoy:0.7.0-dev2
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    deploy:
      replicas: 0

  agents-image:
    profiles: [agents, claude-code, codex]
    image: codeconvoy-agents:0.7.0-dev2
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      target: agents
    deploy:
      replicas: 0

  kafka:
    image: apache/kafka:4.1.0
    environment:
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_NODE_ID: 1
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      # 9092 for the containers, 9094 for the host.
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093,HOST://:9094
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092,HOST://127.0.0.1:9094
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      # One node: no replicas to wait for.
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      # A fleet that rests for a month must find its offsets again.
      KAFKA_OFFSETS_RETENTION_MINUTES: 525600
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    ports:
      - 127.0.0.1:9094:9094
    volumes:
      - kafka:/var/lib/kafka/data
    healthcheck:
      test: ["CMD", "/opt/kafka/bin/kafka-broker-api-versions.sh", "--bootstrap-server", "localhost:9092"]
      interval: 5s
      timeout: 10s
      retries: 20
    restart: unless-stopped

  redis:
    image: redis:8-alpine
    # It keeps nothing on disk: what it forgets is rebuilt from the log.
    command: ["redis-server", "--save", "", "--appendonly", "no"]
    ports:
      - 127.0.0.1::6379
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 5s
      timeout: 3s
      retries: 10
    restart: unless-stopped

  # The command line, in the network of the others.
  convoy:
    <<: *remote
    profiles: [tools]
    command: ["--help"]
    restart: "no"

  orchestrator:
    <<: *process
    command: ["orchestrator", "--metrics-port", "9100"]

  projector:
    <<: *process
    command: ["projector", "--metrics-port", "9100"]

  detector:
    <<: *process
    command: ["detector", "--metrics-port", "9100"]

  git:
    <<: *remote
    command: ["worker", "git", "--metrics-port", "9100"]

  merge:
    <<: *process
    volumes: *git-volumes
    command: ["worker", "merge", "--metrics-port", "9100"]

  runner:
    <<: *sandbox
    command: ["worker", "runner", "--metrics-port", "9100"]

  pyupgrade:
    <<: *process
    command: ["worker", "pyupgrade", "--metrics-port", "9100"]

  isort:
    <<: *process
    command: ["worker", "isort", "--metrics-port", "9100"]

  unused-imports:
    <<: *process
    command: ["worker", "unused-imports", "--metrics-port", "9100"]

  simplify:
    <<: *process
    command: ["worker", "simplify", "--metrics-port", "9100"]

  comprehensions:
    <<: *process
    command: ["worker", "comprehensions", "--metrics-port", "9100"]

  returns:
    <<: *process
    command: ["worker", "returns", "--metrics-port", "9100"]

  tidy:
    <<: *process
    command: ["worker", "tidy", "--metrics-port", "9100"]

  lint-reviewer:
    <<: *process
    command: ["worker", "lint-reviewer", "--metrics-port", "9100"]

  api-tester:
    <<: *process
    command: ["worker", "api-tester", "--metrics-port", "9100"]

  generator:
    <<: *model
    command: ["worker", "generator", "--metrics-port", "9100"]

  reviewer:
    <<: *model
    command: ["worker", "reviewer", "--metrics-port", "9100"]

  tester:
    <<: *model
    command: ["worker", "tester", "--metrics-port", "9100"]

  merger:
    <<: *model
    command: ["worker", "merger", "--metrics-port", "9100"]

  planner:
    <<: *model
    command: ["worker", "planner", "--metrics-port", "9100"]

  claude-code:
    <<: *agent
    profiles: [agents, claude-code]
    environment:
      <<: [*environment, *anthropic]
    command: ["worker", "claude-code", "--metrics-port", "9100"]

  codex:
    <<: *agent
    profiles: [agents, codex]
    environment:
      <<: [*environment, *openai]
    command: ["worker", "codex", "--metrics-port", "9100"]

  # Works through labelled issues. TICKETS_ARGUMENTS has the repositories and options of `convoy tickets`.
  # The owner is fixed, since a group belongs to its owner.
  tickets:
    <<: *remote
    profiles: [tickets]
    command: tickets --owner tickets ${TICKETS_ARGUMENTS:-} --metrics-port 9100

  # At http://127.0.0.1:8080. Without CONVOY_BOARD_TOKEN, its log has a link with a random token.
  board:
    <<: *process
    profiles: [board]
    environment:
      <<: *environment
      CONVOY_BOARD_TOKEN: ${CONVOY_BOARD_TOKEN:-}
    volumes: *git-volumes
    ports:
      - 127.0.0.1:8080:8080
    command: ["board", "--host", "0.0.0.0", "--port", "8080"]

  prometheus:
    image: prom/prometheus:v3.5.0
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus-alerts.yml:/etc/prometheus/prometheus-alerts.yml:ro
    ports:
      - 127.0.0.1:9090:9090
    restart: unless-stopped

  # Dashboards at http://127.0.0.1:3000, for anybody on this machine.
  grafana:
    image: grafana/grafana:12.2.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/grafana/dashboards:ro
    ports:
      - 127.0.0.1:3000:3000
    restart: unless-stopped

volumes:
  kafka:
  cache:
  no-git-secrets:
