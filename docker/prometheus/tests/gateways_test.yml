rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dunlin-nodes, dunlin-gateways, dunlin-replication, dunlin-nodes-storage, dunlin-trust]
tests:
  - name: a gateway that stops answering
    interval: 1m
    input_series:
      - {series: 'up{instance="gateway-1:7380", job="dunlin"}', values: '1x5 0x10'}
      - {series: 'up{instance="agent-1:7381", job="dunlin", program="agent"}', values: '0x15'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayDown", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGatewayDown", alertstate="firing", severity="critical", instance="gateway-1:7380", job="dunlin"}', value: 1}

  - name: no gateway is scraped at all
    interval: 1m
    input_series:
      - {series: 'up{instance="agent-1:7381", job="dunlin", program="agent"}', values: '1x15'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayDown", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGatewayDown", alertstate="firing", severity="critical", job="dunlin"}', value: 1}

  - name: a gateway that restarts within a minute, and an agent that is off
    interval: 1m
    input_series:
      - {series: 'up{instance="gateway-1:7380", job="dunlin"}', values: '1x5 0 1x10'}
      - {series: 'up{instance="agent-1:7381", job="dunlin", program="agent"}', values: '0x15'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayDown", alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: the broker is away
    interval: 1m
    input_series:
      - {series: 'dunlin_broker_connected{instance="gateway-1:7380", job="dunlin"}', values: '1x5 0x10'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinBrokerAway", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinBrokerAway", alertstate="firing", severity="critical", instance="gateway-1:7380", job="dunlin"}', value: 1}

  - name: the broker restarts
    interval: 1m
    input_series:
      - {series: 'dunlin_broker_connected{instance="gateway-1:7380", job="dunlin"}', values: '1x5 0x2 1x10'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinBrokerAway", alertstate="firing"}
        eval_time: 12m
        exp_samples: []

  - name: the database cannot be written
    interval: 1m
    input_series:
      - {series: 'dunlin_store_writable{instance="gateway-1:7380", job="dunlin"}', values: '1x5 0x10'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinStoreNotWritable", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinStoreNotWritable", alertstate="firing", severity="critical", instance="gateway-1:7380", job="dunlin"}', value: 1}

  - name: the database can be written
    interval: 1m
    input_series:
      - {series: 'dunlin_store_writable{instance="gateway-1:7380", job="dunlin"}', values: '1x15'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinStoreNotWritable", alertstate="firing"}
        eval_time: 8m
        exp_samples: []

  - name: etcd is away, and returns from a snapshot
    interval: 1m
    input_series:
      - {series: 'dunlin_consensus_available{instance="gateway-1:7380", job="dunlin"}', values: '1x2 0x15'}
      - {series: 'dunlin_consensus_halted{instance="gateway-1:7380", job="dunlin"}', values: '0x9 1x8'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinConsensusAway", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinConsensusAway", alertstate="firing", severity="critical", instance="gateway-1:7380", job="dunlin"}', value: 1}
      - expr: ALERTS{alertname="DunlinConsensusHalted", alertstate="firing"}
        eval_time: 8m
        exp_samples: []
      - expr: ALERTS{alertname="DunlinConsensusAway", alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertname="DunlinConsensusHalted", alertstate="firing"}
        eval_time: 14m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinConsensusHalted", alertstate="firing", severity="critical", instance="gateway-1:7380", job="dunlin"}', value: 1}

  - name: the disk shrinks by 180 MB an hour
    interval: 1m
    input_series:
      - {series: 'dunlin_disk_free_bytes{instance="gateway-1:7380", job="dunlin"}', values: '10000000000-3000000x600'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinDiskFilling", alertstate="firing"}
        eval_time: 8h
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinDiskFilling", alertstate="firing", severity="warning", instance="gateway-1:7380", job="dunlin"}', value: 1}

  - name: 900 MB are left
    interval: 1m
    input_series:
      - {series: 'dunlin_disk_free_bytes{instance="gateway-1:7380", job="dunlin"}', values: '900000000x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinDiskFilling", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinDiskFilling", alertstate="firing", severity="warning", instance="gateway-1:7380", job="dunlin"}', value: 1}

  - name: the disk shrinks by 30 MB an hour
    interval: 1m
    input_series:
      - {series: 'dunlin_disk_free_bytes{instance="gateway-1:7380", job="dunlin"}', values: '10000000000-500000x600'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinDiskFilling", alertstate="firing"}
        eval_time: 8h
        exp_samples: []

  - name: a gateway that has just begun and writes a lot at first
    interval: 1m
    input_series:
      - {series: 'dunlin_disk_free_bytes{instance="gateway-1:7380", job="dunlin"}', values: '10000000000-9000000x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinDiskFilling", alertstate="firing"}
        eval_time: 30m
        exp_samples: []

  - name: 86 GB a day
    interval: 1m
    input_series:
      - {series: 'dunlin_bytes_written_total{instance="gateway-1:7380", job="dunlin"}', values: '0+60000000x1600'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayWearsFlash", alertstate="firing"}
        eval_time: 26h
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGatewayWearsFlash", alertstate="firing", severity="warning", instance="gateway-1:7380", job="dunlin"}', value: 1}

  - name: 72 GB a day
    interval: 1m
    input_series:
      - {series: 'dunlin_bytes_written_total{instance="gateway-1:7380", job="dunlin"}', values: '0+50000000x1600'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayWearsFlash", alertstate="firing"}
        eval_time: 26h
        exp_samples: []

  - name: a gateway's certificate ends in 20 days
    interval: 1m
    input_series:
      - {series: 'dunlin_certificate_expiry_timestamp_seconds{instance="gateway-1:7380", job="dunlin"}', values: '1728000x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayCertificateExpiring", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGatewayCertificateExpiring", alertstate="firing", severity="warning", instance="gateway-1:7380", job="dunlin"}', value: 1}

  - name: a gateway's certificate ends in 30 days
    interval: 1m
    input_series:
      - {series: 'dunlin_certificate_expiry_timestamp_seconds{instance="gateway-1:7380", job="dunlin"}', values: '2592000x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayCertificateExpiring", alertstate="firing"}
        eval_time: 20m
        exp_samples: []
