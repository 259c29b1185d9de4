rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dunlin-nodes, dunlin-gateways, dunlin-replication, dunlin-nodes-storage, dunlin-trust]
tests:
  - name: a cell that falls behind
    interval: 1m
    input_series:
      - {series: 'dunlin_lag_seconds_max{instance="gateway-1:7380", job="dunlin", cell="north"}', values: '0+60x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLagHigh", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinLagHigh", alertstate="firing", severity="warning", instance="gateway-1:7380", cell="north"}', value: 1}

  - name: a cell that was behind and caught up
    interval: 1m
    input_series:
      - {series: 'dunlin_lag_seconds_max{instance="gateway-1:7380", job="dunlin", cell="north"}', values: '0+60x12 0x20'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLagHigh", alertstate="firing"}
        eval_time: 20m
        exp_samples: []

  - name: a gap that stays
    interval: 1m
    input_series:
      - {series: 'dunlin_oldest_gap_age_seconds{instance="gateway-1:7380", job="dunlin"}', values: '0+60x40'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGapNotClosing", alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGapNotClosing", alertstate="firing", severity="warning", instance="gateway-1:7380"}', value: 1}

  - name: gaps that close
    interval: 1m
    input_series:
      - {series: 'dunlin_oldest_gap_age_seconds{instance="gateway-1:7380", job="dunlin"}', values: '0+60x10 0+60x10 0+60x10'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGapNotClosing", alertstate="firing"}
        eval_time: 25m
        exp_samples: []

  - name: a node that falls silent
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{instance="gateway-1:7380", node="0a1b", name="boiler", cell="north", role="agent"}', values: '1x2000'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="gateway-1:7380", node="0a1b"}', values: '0+60x5 300x60'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 45m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeSilent", alertstate="firing", severity="warning", name="boiler", cell="north", role="agent", node="0a1b"}', value: 1}

  - name: a node that is silent by its schedule
    interval: 1m
    input_series:
      - {series: 'dunlin_node_lag_seconds{node="0a1b"}', values: '0x90'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{node="0a1b"}', values: '0x90'}
      - {series: 'dunlin_node_silence_max_seconds{node="0a1b"}', values: '4000x90'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 65m
        exp_samples: []
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeSilent", alertstate="firing", severity="warning", node="0a1b"}', value: 1}

  - name: a node without a name
    interval: 1m
    input_series:
      - {series: 'dunlin_node_lag_seconds{instance="gateway-1:7380", node="0a1b"}', values: '0x60'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="gateway-1:7380", node="0a1b"}', values: '0x60'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 45m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeSilent", alertstate="firing", severity="warning", node="0a1b"}', value: 1}

  - name: a node that one of two gateways hears
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{instance="gateway-1:7380", node="0a1b", name="boiler", cell="north", role="agent"}', values: '1x2000'}
      - {series: 'dunlin_node_info{instance="gateway-2:7380", node="0a1b", name="renamed", cell="north", role="agent"}', values: '1x2000'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="gateway-1:7380", node="0a1b"}', values: '0x60'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="gateway-2:7380", node="0a1b"}', values: '0+60x60'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 45m
        exp_samples: []

  - name: entries were lost
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{instance="gateway-1:7380", node="0a1b", name="boiler", cell="north", role="agent"}', values: '1x2000'}
      - {series: 'dunlin_node_lost_entries{instance="gateway-1:7380", node="0a1b"}', values: '7x5 12x60'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinLosses", alertstate="firing", severity="critical", name="boiler", cell="north", role="agent", node="0a1b"}', value: 1}

  - name: of a node that is new to everybody entries were lost
    interval: 1m
    input_series:
      - {series: 'up{instance="gateway-1:7380", job="dunlin"}', values: '1x200'}
      - {series: 'dunlin_node_info{instance="gateway-1:7380", node="0a1b", name="boiler", cell="north", role="agent"}', values: '_x80 1x2000'}
      - {series: 'dunlin_node_lost_entries{instance="gateway-1:7380", node="0a1b"}', values: '_x80 12x60'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 90m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinLosses", alertstate="firing", severity="critical", name="boiler", cell="north", role="agent", node="0a1b"}', value: 1}

  - name: a gateway that is new tells of what was lost before it
    interval: 1m
    input_series:
      - {series: 'up{instance="gateway-1:7380", job="dunlin"}', values: '_x80 1x200'}
      - {series: 'dunlin_node_info{instance="gateway-1:7380", node="0a1b", name="boiler", cell="north", role="agent"}', values: '_x80 1x2000'}
      - {series: 'dunlin_node_lost_entries{instance="gateway-1:7380", node="0a1b"}', values: '_x80 12x60'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 90m
        exp_samples: []

  - name: entries were lost long ago
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{instance="gateway-1:7380", node="0a1b", name="boiler", cell="north", role="agent"}', values: '1x2000'}
      - {series: 'dunlin_node_lost_entries{instance="gateway-1:7380", node="0a1b"}', values: '7x5 12x90'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 80m
        exp_samples: []

  - name: a clock that is slow
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{instance="gateway-1:7380", node="0a1b", name="boiler", cell="north", role="agent"}', values: '1x2000'}
      - {series: 'dunlin_clock_skew_seconds{instance="gateway-1:7380", node="0a1b"}', values: '-8x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinClockSkew", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinClockSkew", alertstate="firing", severity="warning", name="boiler", cell="north", role="agent", node="0a1b"}', value: 1}

  - name: a clock that is good enough
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{instance="gateway-1:7380", node="0a1b", name="boiler", cell="north", role="agent"}', values: '1x2000'}
      - {series: 'dunlin_clock_skew_seconds{instance="gateway-1:7380", node="0a1b"}', values: '-2x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinClockSkew", alertstate="firing"}
        eval_time: 20m
        exp_samples: []
