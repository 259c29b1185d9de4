rule_files: [/usr/share/dunlin/prometheus/rules/*.yml]

scrape_configs:
  - job_name: dunlin
    scrape_interval: 15s
    static_configs:
      - targets: ["127.0.0.1:7380"]
