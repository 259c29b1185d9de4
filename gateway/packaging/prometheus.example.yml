rule_files: [/usr/share/dunlin/prometheus/rules/*.yml]

scrape_configs:
  - job_name: dunlin
    scrape_interval: 15s
    # Once the gateway has a user or a token, save `dunlin token add prometheus --read` here:
    # authorization: {credentials_file: /etc/prometheus/dunlin.token}
    static_configs:
      - targets: ["127.0.0.1:7380"]
