# Nodes that are silent, lose entries, or have little room.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dunlin-nodes, dunlin-alerts]
tests:
  - name: a node stays silent while its gateway is down, and after it has forgotten since when
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x39 0x29 1x50'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x39 stale _x29 1x50'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x39 stale _x29 1x50'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '0x39 stale _x29 0x29 1x20'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="g1", node="a"}', values: '0x39 stale _x59 6000+60x20'}
      - {series: 'dunlin_node_staleness_seconds{instance="g1", node="a"}', values: '_x70 0+60x29 0x20'}
    promql_expr_test:
      - expr: count(count_over_time(ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}[59m30s]) == 60)
        eval_time: 100m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 99m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeSilent", alertstate="firing", severity="warning", node="a", cell="north", role="agent", labels=","}', value: 1}
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 108m
        exp_samples: []

  - name: a node that is silent by its schedule
    interval: 1m
    input_series:
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="g1", node="a"}', values: '0x90'}
      - {series: 'dunlin_node_silence_max_seconds{node="a"}', values: '4000x90'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 65m
        exp_samples: []
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeSilent", alertstate="firing", severity="warning", node="a", cell="-", role="-", labels=","}', value: 1}

  - name: a node that one of two gateways hears
    interval: 1m
    input_series:
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="g1", node="a"}', values: '0x60'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="g2", node="a"}', values: '0+60x60'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 45m
        exp_samples: []

  - name: a node that no gateway has ever heard
    interval: 1m
    input_series:
      - {series: 'dunlin_node_staleness_seconds{node="a"}', values: '0+60x60'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeSilent", alertstate="firing", severity="warning", node="a", cell="-", role="-", labels=","}', value: 1}

  - name: entries were lost
    interval: 1m
    input_series:
      - {series: 'dunlin_node_lost_entries{instance="g1", node="a"}', values: '7x5 12x90'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinLosses", alertstate="firing", severity="critical", node="a", cell="-", role="-", labels=","}', value: 1}
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 80m
        exp_samples: []

  - name: a node that is new to everybody has lost entries
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_lost_entries{instance="g1", node="a"}', values: '_x80 12x15'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 90m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinLosses", alertstate="firing", severity="critical", node="a", cell="-", role="-", labels=","}', value: 1}

  - name: a new gateway tells of what was lost before it
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '_x80 1x15'}
      - {series: 'dunlin_node_lost_entries{instance="g1", node="a"}', values: '_x80 12x15'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 90m
        exp_samples: []

  - name: an outage of the gateway makes no old loss new
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x9 0x19 1x70'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_lost_entries{instance="g1", node="a"}', values: '12x9 stale _x19 12x70'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinLosses", alertstate="firing"}
        eval_time: 80m
        exp_samples: []

  - name: a gateway has 900 MB left, and a node as much
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_disk_free_bytes{node="a"}', values: '900000000x30'}
      - {series: 'dunlin_node_disk_free_bytes{node="b"}', values: '900000000x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinDiskFilling", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinDiskFilling", alertstate="firing", severity="warning", node="a", cell="north", role="gateway", labels=","}', value: 1}
      - expr: ALERTS{alertname="DunlinNodeDiskFilling", alertstate="firing"}
        eval_time: 20m
        exp_samples: []

  - name: the status says that a node's disk is low
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x99'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="disk_low", severity="warning"}', values: '1x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeDiskFilling", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeDiskFilling", alertstate="firing", severity="warning", node="a", cell="north", role="agent", labels=","}', value: 1}
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{}', value: 1}]

  - name: a gateway that has just begun writes a lot
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_disk_free_bytes{node="a"}', values: '10000000000-9000000x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinDiskFilling", alertstate="firing"}
        eval_time: 30m
        exp_samples: []
