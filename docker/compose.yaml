# Runs a fleet on one machine: a broker with TLS and access rights, two gateways and four agents.
#   docker-compose up -d                    # the fleet
#   docker-compose --profile watch up -d    # with Prometheus and Grafana
#   docker-compose --profile engine up -d   # with PostgreSQL, a gateway that feeds it, and its console
# README.md explains the next steps. Works with docker-compose 1.29 and Compose v2.

x-logging: &logging
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

# No service needs a writable root file system, capabilities or the rights of other users.
x-confined: &confined
  <<: *logging
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]

x-service: &service
  <<: *confined
  restart: unless-stopped

x-gateway: &gateway
  <<: *service
  image: ${DUNLIN_GATEWAY_IMAGE:-dunlin-gateway:0.3.0}
  build: &build
    context: ..
    dockerfile: docker/Dockerfile
    target: gateway
    args:
      BASE: ${DUNLIN_BASE_IMAGE:-debian:bookworm-slim}
      BINARIES: ${DUNLIN_BINARIES:-source}
  depends_on: &made
    init: {condition: service_completed_successfully}
  environment: {DUNLIN_HTTP__READINGS: "greenhouse_model.*"}  # for /metrics
  mem_limit: 512m

x-agent: &agent
  <<: *service
  image: ${DUNLIN_AGENT_IMAGE:-dunlin-agent:0.3.0}
  build: {<<: *build, target: agent}
  depends_on: *made
  networks: [devices]  # agents reach only the broker, not the services that ask for no login
  mem_limit: 64m

x-tools: &tools
  <<: *confined
  image: ${DUNLIN_TOOLS_IMAGE:-dunlin-tools:0.3.0}
  build: {<<: *build, target: tools}
  mem_limit: 128m

services:
  # Makes missing files in the volumes and ends: certificates, access rights, a bundle for each member.
  init:
    <<: *tools
    entrypoint: [dunlin-init]
    command: []
    user: root
    cap_add: [CHOWN, DAC_OVERRIDE, SETGID, SETUID]
    network_mode: none
    environment:
      DUNLIN_FLEET: ${DUNLIN_FLEET:-demo}
      DUNLIN_BROKER_NAMES: ${DUNLIN_BROKER_NAMES:-}  # host names of the broker for other machines
    volumes:
      - authority:/fleet
      - broker:/fleet/broker
      - gateway-1:/nodes/gateway-1
      - gateway-2:/nodes/gateway-2
      - gateway-engine:/nodes/gateway-engine
      - agent-1:/nodes/agent-1
      - agent-2:/nodes/agent-2
      - agent-3:/nodes/agent-3
      - agent-4:/nodes/agent-4
      - prometheus:/nodes/prometheus
      - password:/password

  # Runs `dunlin`, for example: docker-compose run --rm tools fleet show
  tools:
    <<: *tools
    profiles: [tools]
    network_mode: service:gateway-1  # `device revoke` asks http://127.0.0.1:7380 for the node's logs
    tmpfs: [/tmp]
    volumes: [authority:/fleet, broker:/fleet/broker]

  broker:
    <<: *tools
    restart: unless-stopped
    entrypoint: [mosquitto]
    command: [-c, /fleet/broker/mosquitto.conf]
    depends_on: *made
    ports: ["${DUNLIN_LISTEN:-127.0.0.1}:${DUNLIN_BROKER_PORT:-8883}:8883"]
    networks: [default, devices]
    volumes: [broker:/fleet/broker]
    mem_limit: 640m  # mosquitto.conf limits it to 512 MiB

  gateway-1:
    <<: *gateway
    environment:
      DUNLIN_HTTP__READINGS: "greenhouse_model.*"
      DUNLIN_HTTP__LISTEN: 0.0.0.0:7380  # for Grafana; the port stays in Docker's network
      DUNLIN_HTTP__HOSTS: gateway-1
    ports: ["${DUNLIN_LISTEN:-127.0.0.1}:${DUNLIN_GATEWAY_1_PORT:-7443}:7443"]
    volumes: [gateway-1:/var/lib/dunlin]
  gateway-2:
    <<: *gateway
    ports: ["${DUNLIN_LISTEN:-127.0.0.1}:${DUNLIN_GATEWAY_2_PORT:-7444}:7443"]
    volumes: [gateway-2:/var/lib/dunlin]

  # Feeds PostgreSQL, and serves the console for reading.
  gateway-engine:
    <<: *gateway
    profiles: [engine]
    ports: ["127.0.0.1:${DUNLIN_CONSOLE_PORT:-7380}:7380"]
    volumes:
      - ./engine.toml:/etc/dunlin/gateway.d/engine.toml:ro
      - gateway-engine:/var/lib/dunlin
      - password:/password:ro

  postgresql:
    <<: *service
    profiles: [engine]
    image: ${DUNLIN_POSTGRESQL_IMAGE:-dunlin-postgresql:0.3.0}
    build: {<<: *build, target: postgresql}
    depends_on: *made
    ports: ["127.0.0.1:${DUNLIN_POSTGRESQL_PORT:-15432}:5432"]
    tmpfs: [/tmp]
    volumes: [postgresql:/var/lib/dunlin, "password:/password:ro"]
    mem_limit: 1g

  # These agents send generated readings.
  agent-1:
    <<: *agent
    environment: {DUNLIN_INPUT__0__TYPE: model, DUNLIN_INPUT__0__SEED: 1}
    volumes: [agent-1:/var/lib/dunlin]
  agent-2:
    <<: *agent
    environment: {DUNLIN_INPUT__0__TYPE: model, DUNLIN_INPUT__0__SEED: 2}
    volumes: [agent-2:/var/lib/dunlin]
  agent-3:
    <<: *agent
    environment: {DUNLIN_INPUT__0__TYPE: model, DUNLIN_INPUT__0__SEED: 3}
    volumes: [agent-3:/var/lib/dunlin]
  agent-4:
    <<: *agent
    environment: {DUNLIN_INPUT__0__TYPE: model, DUNLIN_INPUT__0__SEED: 4}
    volumes: [agent-4:/var/lib/dunlin]

  prometheus:
    <<: *service
    profiles: [watch]
    image: ${DUNLIN_PROMETHEUS_IMAGE:-prom/prometheus:v2.55.1}
    user: "7380:7380"
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=30d
    depends_on: *made
    ports: ["127.0.0.1:${DUNLIN_PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - ./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus/rules:/etc/prometheus/rules:ro
      - prometheus:/prometheus
    mem_limit: 512m

  grafana:
    <<: *service
    profiles: [watch]
    image: ${DUNLIN_GRAFANA_IMAGE:-grafana/grafana:10.4.2}
    environment:
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_AUTH_ANONYMOUS_ENABLED: "true"  # every user of this machine may look
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
    ports: ["127.0.0.1:${DUNLIN_GRAFANA_PORT:-3000}:3000"]
    tmpfs: [/tmp]
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/etc/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    mem_limit: 512m

networks:
  devices:

volumes:
  authority:
  broker:
  gateway-1:
  gateway-2:
  gateway-engine:
  postgresql:
  password:
  agent-1:
  agent-2:
  agent-3:
  agent-4:
  prometheus:
  grafana:
