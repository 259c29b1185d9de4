global:
  scrape_interval: 15s
  evaluation_interval: 15s

storage:
  tsdb:
    out_of_order_time_window: 30d  # takes a device's backlog for as long as Prometheus keeps samples

rule_files: [/etc/prometheus/rules/*.yml]

scrape_configs:
  - job_name: dunlin
    authorization: {credentials_file: /tmp/token}  # monitoring.yaml writes this file
    static_configs:
      - targets: ["server:7380"]
