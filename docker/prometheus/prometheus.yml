global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [/etc/prometheus/rules/*.yml]

scrape_configs:
  - job_name: dunlin
    authorization: {credentials_file: /tmp/token}  # monitoring.yaml writes this file
    static_configs:
      - targets: ["server:7380"]
