# A whole fleet on one machine. docs/guides/deployment.md has the steps, and lists the profiles.
#
# All settings and keys go into the file .env in this folder, which Compose reads at every command.
# No service gets that file whole: the lists in variables/ name the variables that it gets from there, or
# from the shell. They are not under `environment`, where an unset name would erase the image's own value.
name: codeconvoy

x-process: &process
  image: codeconvoy:0.11.0
  # The service `image` builds it.
  pull_policy: never
  user: "${CONVOY_UID:-1000}:${CONVOY_GID:-1000}"
  env_file: [variables/fleet.list]
  environment: &environment
    # The volume `login` has Kafka's password, and CONVOY_REDIS.
    CONVOY_KAFKA: kafka:9092
    CONVOY_ROLES: /etc/codeconvoy/roles.toml
    # The volume outlives a change of CONVOY_UID, and one user can't write to another's folders.
    CONVOY_CACHE: /var/cache/codeconvoy/uid-${CONVOY_UID:-1000}
    # Running agents get this long to finish when their container is stopped.
    CONVOY_GRACE_SECONDS: ${CONVOY_GRACE_SECONDS:-120}
  volumes:
    - ./roles.toml:/etc/codeconvoy/roles.toml:ro
    - login:/run/codeconvoy:ro
  depends_on: &needed
    image:
      condition: service_started
    kafka:
      condition: service_healthy
    redis:
      condition: service_healthy
  restart: unless-stopped
  # A minute more than CONVOY_GRACE_SECONDS, to hand over the rest.
  stop_grace_period: 1m${CONVOY_GRACE_SECONDS:-120}s

x-model: &model
  <<: *process
  profiles: [models]
  env_file: [variables/fleet.list, variables/anthropic.list, variables/openai.list]

# Fetches from remotes, with a login that may only read.
x-reader: &reader
  <<: *process
  environment: &git-environment
    <<: *environment
    GIT_CONFIG_GLOBAL: /etc/codeconvoy/gitconfig
  volumes:
    - ./roles.toml:/etc/codeconvoy/roles.toml:ro
    - login:/run/codeconvoy:ro
    - ${CONVOY_REPOSITORIES:-./repositories}:/repositories
    - cache:/var/cache/codeconvoy
    - ./helm/codeconvoy/files/gitconfig:/etc/codeconvoy/gitconfig:ro
    - ${CONVOY_GIT_READ_SECRETS:-no-git-secrets}:/etc/codeconvoy/git:ro

# Reaches forges and remotes.
x-remote: &remote
  <<: *process
  env_file: [variables/fleet.list, variables/git.list]
  environment: *git-environment
  volumes:
    - ./roles.toml:/etc/codeconvoy/roles.toml:ro
    - login:/run/codeconvoy:ro
    - ${CONVOY_REPOSITORIES:-./repositories}:/repositories
    - cache:/var/cache/codeconvoy
    - ./helm/codeconvoy/files/gitconfig:/etc/codeconvoy/gitconfig:ro
    - ${CONVOY_GIT_SECRETS:-no-git-secrets}:/etc/codeconvoy/git:ro

x-sandbox: &sandbox
  <<: *reader
  # Agents and checks need the same tools: CONVOY_SANDBOX_IMAGE names an image with your project's.
  image: ${CONVOY_SANDBOX_IMAGE:-codeconvoy:0.11.0}
  pull_policy: missing
  env_file: [variables/fleet.list, variables/sandbox.list]
  # A sandbox needs namespaces and a /proc of its own, which Docker forbids by default.
  security_opt: ["seccomp:unconfined", "apparmor:unconfined", "systempaths=unconfined"]

x-agent: &agent
  <<: *sandbox
  image: ${CONVOY_SANDBOX_IMAGE:-codeconvoy-agents:0.11.0}
  depends_on:
    <<: *needed
    agents-image:
      condition: service_started

services:
  # These two only build. If several services build the same tag at once, all but one can fail.
  image:
    image: codeconvoy:0.11.0
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    deploy:
      replicas: 0

  agents-image:
    profiles: [agents, claude-code, codex]
    image: codeconvoy-agents:0.11.0
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      target: agents
    deploy:
      replicas: 0

  # Every user of the host can reach the containers' ports, so Kafka and Redis get a random password.
  login:
    image: redis:8-alpine
    user: "0:0"
    working_dir: /run/codeconvoy
    command: ["sh", "/write-login.sh"]
    network_mode: none
    volumes:
      - ./write-login.sh:/write-login.sh:ro
      - login:/run/codeconvoy

  kafka:
    image: apache/kafka:4.4.0
    depends_on: &has-login
      login:
        condition: service_completed_successfully
    environment:
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_NODE_ID: 1
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      # 9092 for the containers, 9094 for the host.
      KAFKA_LISTENERS: FLEET://:9092,CONTROLLER://:9093,HOST://:9094
      KAFKA_ADVERTISED_LISTENERS: FLEET://kafka:9092,HOST://127.0.0.1:9094
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: FLEET:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,HOST:SASL_PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: FLEET
      KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
      KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
      KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
      KAFKA_OPTS: -Djava.security.auth.login.config=/run/codeconvoy/kafka.jaas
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
      - login:/run/codeconvoy:ro
    healthcheck:
      # Kafka's own tools would start a JVM each time, which takes a third of a core.
      test: ["CMD", "bash", "-c", ": < /dev/tcp/127.0.0.1/9092"]
      interval: 5s
      timeout: 10s
      retries: 40
    restart: unless-stopped

  redis:
    image: redis:8-alpine
    depends_on: *has-login
    # It keeps nothing on disk: what it forgets is rebuilt from the log.
    command: ["redis-server", "/run/codeconvoy/redis.conf", "--save", "", "--appendonly", "no"]
    volumes:
      - login:/run/codeconvoy:ro
    ports:
      # Fixed, for colleagues' tunnels. The host may have a Redis of its own on 6379.
      - 127.0.0.1:6390:6379
    healthcheck:
      test: ["CMD-SHELL", "REDISCLI_AUTH=$$(cat /run/codeconvoy/password) redis-cli ping"]
      interval: 5s
      timeout: 3s
      retries: 10
    restart: unless-stopped

  # The command line, in the network of the others.
  convoy:
    <<: *remote
    profiles: [tools]
    environment:
      <<: *git-environment
      CONVOY_NOTIFY: ${CONVOY_NOTIFY:-}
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
    <<: *reader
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
    env_file: [variables/fleet.list, variables/sandbox.list, variables/anthropic.list]
    command: ["worker", "claude-code", "--metrics-port", "9100"]

  codex:
    <<: *agent
    profiles: [agents, codex]
    env_file: [variables/fleet.list, variables/sandbox.list, variables/openai.list]
    command: ["worker", "codex", "--metrics-port", "9100"]

  # Works through labelled issues. TICKETS_ARGUMENTS has the repositories and options of `convoy tickets`.
  # The owner is fixed, since a group belongs to its owner.
  tickets:
    <<: *remote
    profiles: [tickets]
    command: tickets --owner tickets ${TICKETS_ARGUMENTS:-} --metrics-port 9100

  # At http://127.0.0.1:8080. Without CONVOY_BOARD_TOKEN, its log has a link with a random token.
  board:
    <<: *reader
    profiles: [board]
    environment:
      <<: *git-environment
      CONVOY_BOARD_TOKEN: ${CONVOY_BOARD_TOKEN:-}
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
    depends_on: *has-login
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      # Otherwise the password of its user `admin` would be "admin".
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/codeconvoy/password
    volumes:
      - login:/run/codeconvoy:ro
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/grafana/dashboards:ro
    ports:
      - 127.0.0.1:3000:3000
    restart: unless-stopped

volumes:
  kafka:
  login:
  cache:
  no-git-secrets:
