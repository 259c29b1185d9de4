# Adds Prometheus and Grafana to compose.yaml. See README.md.
x-confined: &confined
  restart: always
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]
  logging: {driver: local}
  mem_limit: 1g

services:
  server:
    environment:
      DUNLIN_HTTP__LISTEN: 0.0.0.0:7380  # is not published, and asks for a token
      DUNLIN_HTTP__HOSTS: server
      # The sink stays outside the volume, so that a backup does not take it to another setup.
      DUNLIN_EXTRA_CONFIG: /etc/dunlin/monitoring.toml
    networks: [default, monitoring]
    volumes: [./monitoring.toml:/etc/dunlin/monitoring.toml:ro]

  prometheus:
    <<: *confined
    image: prom/prometheus:v3.17.1
    environment:
      DUNLIN_READ_TOKEN: ${DUNLIN_READ_TOKEN:?set it in .env, as README.md shows}
    entrypoint:  # Prometheus takes no token from the environment
      - sh
      - -c
      - >-
        echo "$$DUNLIN_READ_TOKEN" >/tmp/token &&
        exec prometheus --config.file=/etc/prometheus/prometheus.yml
        --storage.tsdb.path=/prometheus --storage.tsdb.retention.time=30d
        --web.enable-remote-write-receiver
    networks: [monitoring]
    volumes: [./prometheus:/etc/prometheus:ro, prometheus:/prometheus]

  grafana:
    <<: *confined
    image: grafana/grafana:13.4.1
    environment:
      DUNLIN_READ_TOKEN: ${DUNLIN_READ_TOKEN}
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      # Grafana would stop its data sources to update them, and then fail on the read-only root.
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:?set it in .env, as README.md shows}
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    networks: [default, monitoring]
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/etc/grafana/dashboards:ro
      - grafana:/var/lib/grafana

networks:
  # Prometheus has no login, so not even this machine gets an address in its network.
  monitoring:
    internal: true
    driver_opts: {com.docker.network.bridge.inhibit_ipv4: "true"}

volumes:
  prometheus:
  grafana:
