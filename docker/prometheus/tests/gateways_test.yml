# Gateways and peers that are down.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dunlin-nodes, dunlin-alerts]
tests:
  - name: a gateway stops answering, and an agent is off
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x5 0x10'}
      - {series: 'up{instance="a", job="dunlin", program="agent"}', values: '0x15'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayDown", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGatewayDown", alertstate="firing", severity="critical", instance="g1", job="dunlin"}', value: 1}

  - name: only agents of a fleet are scraped
    interval: 1m
    input_series:
      - {series: 'up{instance="a", job="dunlin", program="agent"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="a", node="a", role="agent"}', values: '1x99'}
      - {series: 'dunlin_broker_connected{instance="a"}', values: '1x15'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayDown", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGatewayDown", alertstate="firing", severity="critical", job="dunlin"}', value: 1}

  - name: a gateway restarts within a minute
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x5 0 1x10'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinGatewayDown", alertstate="firing"}
        eval_time: 7m
        exp_samples: []

  - name: all peers are down
    interval: 1m
    input_series:
      - {series: 'up{instance="p", job="dunlin", program="agent"}', values: '1x4 0x10'}
      - {series: 'dunlin_self_info{instance="p", node="p", role="peer"}', values: '1x4 stale'}
      - {series: 'dunlin_group_links{instance="p"}', values: '1x4 stale'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="DunlinGatewayDown", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGatewayDown", alertstate="firing", severity="critical", job="dunlin"}', value: 1}

  - name: one of three peers has a dead input, and is then away for an hour
    interval: 1m
    input_series:
      - {series: 'up{instance="p", job="dunlin", program="agent"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="p", node="p", role="peer"}', values: '1x99'}
      - {series: 'dunlin_group_links{instance="p"}', values: '1x99'}
      - {series: 'up{instance="q", job="dunlin", program="agent"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="q", node="q", role="peer"}', values: '1x99'}
      - {series: 'dunlin_group_links{instance="q"}', values: '1x99'}
      - {series: 'up{instance="r", job="dunlin", program="agent"}', values: '1x19 0x59 1x19'}
      - {series: 'dunlin_self_info{instance="r", node="r", role="peer"}', values: '1x19 stale _x59 1x19'}
      - {series: 'dunlin_group_links{instance="r"}', values: '1x19 stale _x59 1x19'}
      - {series: 'dunlin_node_info{instance="p", node="r", name="r", cell="", role="peer"}', values: '1x99'}
      - {series: 'dunlin_node_heard{instance="p", node="r"}', values: '1x24 0x54 1x19'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="p", node="r"}', values: '0+60x19 1140x59 4800+60x19'}
      - {series: 'dunlin_problem{instance="p", node="r", code="input_failing", severity="warning"}', values: '_x5 1x19 stale'}
      - {series: 'dunlin_peers{instance="p", role="peer", state="down"}', values: '0x24 1x54 0x19'}
      - {series: 'dunlin_node_info{instance="q", node="r", name="r", cell="", role="peer"}', values: '1x99'}
      - {series: 'dunlin_node_heard{instance="q", node="r"}', values: '1x24 0x54 1x19'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="q", node="r"}', values: '0+60x19 1140x59 4800+60x19'}
      - {series: 'dunlin_problem{instance="q", node="r", code="input_failing", severity="warning"}', values: '_x5 1x19 stale'}
      - {series: 'dunlin_peers{instance="q", role="peer", state="down"}', values: '0x24 1x54 0x19'}
      - {series: 'dunlin_problem{instance="p", node="p", code="peer_unreachable", severity="warning"}', values: '_x25 1x54 stale'}
      - {series: 'dunlin_problem{instance="r", node="r", code="input_failing", severity="warning", subject="input meter"}', values: '_x5 1x14 stale'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 4m
        exp_samples: []
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 79m
        exp_samples: [{labels: '{}', value: 2}]
      - expr: count(count_over_time(ALERTS{alertname="DunlinProblem", alertstate="firing"}[59m30s]) == 60)
        eval_time: 79m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS{alertname="DunlinNodeSilent", alertstate="firing"}
        eval_time: 79m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeSilent", alertstate="firing", severity="warning", node="r", role="peer", cell="-", labels=","}', value: 1}
      - expr: ALERTS
        eval_time: 99m
        exp_samples: []
