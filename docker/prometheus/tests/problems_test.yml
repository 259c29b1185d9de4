# Problems and firing rules: one alert for each cause, and for as long as it lasts.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dunlin-nodes, dunlin-alerts]
tests:
  - name: a dead input that two gateways report, on a device with labels that gets another name
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x99'}
      - {series: 'up{instance="g2", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="g2", node="g2", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x19 stale'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="kettle", cell="north", role="agent"}', values: '_x20 1x40'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x60'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '_x2 1x37 stale'}
      - {series: 'dunlin_problem{instance="g2", node="a", code="input_failing", severity="warning"}', values: '_x2 1x37 stale'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="lost", severity="notice"}', values: '1x60'}
      - {series: 'dunlin_node_label{instance="g1", node="a", label="freezers"}', values: '1x60'}
      - {series: 'dunlin_node_label{instance="g1", node="a", label="bakery"}', values: '1x60'}
    promql_expr_test:
      - expr: count(count_over_time(ALERTS{alertname="DunlinProblem", alertstate="firing"}[29m30s]) == 30)
        eval_time: 40m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS{alertname="DunlinProblem", alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinProblem", alertstate="firing", severity="warning", code="input_failing", node="a", cell="north", role="agent", labels=",bakery,freezers,"}', value: 1}
      - expr: ALERTS{alertname="DunlinProblem", alertstate="firing"}
        eval_time: 48m
        exp_samples: []
    alert_rule_test:
      - alertname: DunlinProblem
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, code: input_failing, node: a, cell: north, role: agent, labels: ",bakery,freezers,"}
            exp_annotations:
              name: kettle
              summary: kettle has the problem input_failing
              description: >-
                `dunlin status` and the console give the cause, and say what to do. With several gateways, ask
                the one whose metric dunlin_problem has it.

  - name: the only gateway is down for an hour, and then needs minutes to find the problems again
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x19 0x59 1x40'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x19 stale _x59 1x40'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x19 stale _x59 1x40'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x19 stale _x59 1x40'}
      - {series: 'dunlin_node_label{instance="g1", node="a", label="bakery"}', values: '1x19 stale _x59 1x40'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '1x19 stale _x67 1x11 stale'}
      - {series: 'dunlin_problem{instance="g1", node="g1", code="sink_down", severity="warning", subject="sink lake"}', values: '1x19 stale _x67 1x11 stale'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="behind", severity="warning"}', values: '_x18 1 1 stale'}
      - {series: 'dunlin_rule_firing{instance="g1", rule="warm", node="a"}', values: '1x19 stale _x60 1x18 stale'}
      - {series: 'dunlin_rule_silenced{instance="g1", rule="warm", node="a"}', values: '0x19 stale _x60 0x18 stale'}
    promql_expr_test:
      - expr: count(count_over_time(ALERTS{alertstate="firing"}[89m30s]) == 90)
        eval_time: 100m
        exp_samples: [{labels: '{}', value: 3}]
      - expr: max_over_time(ALERTS{code="behind", alertstate="firing"}[2h])
        eval_time: 100m
        exp_samples: []
      - expr: ALERTS
        eval_time: 108m
        exp_samples: []

  - name: a device goes away while its input is dead, and returns repaired
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x99'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x19 0x49 1x30'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '1x19 stale'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="offline", severity="warning"}', values: '_x20 1x49 stale'}
    promql_expr_test:
      - expr: count(count_over_time(ALERTS{alertname="DunlinProblem", alertstate="firing"}[59m30s]) == 60)
        eval_time: 70m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS
        eval_time: 78m
        exp_samples: []

  - name: a device is revoked while it is away
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x39 stale'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x19 0x19 stale'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '1x19 stale'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 39m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS
        eval_time: 48m
        exp_samples: []

  - name: one gateway stays down; its own problem lasts, and the other one sees the rest end
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x99'}
      - {series: 'up{instance="g2", job="dunlin"}', values: '1x19 0x60'}
      - {series: 'dunlin_self_info{instance="g2", node="g2", role="gateway"}', values: '1x19 stale'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x99'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x99'}
      - {series: 'dunlin_node_info{instance="g1", node="g2", name="two", cell="north", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_heard{instance="g1", node="g2"}', values: '_x20 0x60'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="g1", node="g2"}', values: '0+60x19 1140x60'}
      - {series: 'dunlin_peers{instance="g1", role="gateway", state="down"}', values: '0x19 1x60'}
      - {series: 'dunlin_problem{instance="g1", node="g1", code="gateway_missing", severity="warning"}', values: '_x20 1x60'}
      - {series: 'dunlin_problem{instance="g2", node="g2", code="backup_failed", severity="warning"}', values: '1x19 stale'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '1x39 stale'}
      - {series: 'dunlin_problem{instance="g2", node="a", code="input_failing", severity="warning"}', values: '1x19 stale'}
      - {series: 'dunlin_problem{instance="g1", node="g1", code="sink_down", severity="warning", subject="sink lake"}', values: '1x39 stale'}
      - {series: 'dunlin_problem{instance="g2", node="g2", code="sink_down", severity="warning", subject="sink lake"}', values: '1x19 stale'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 3}]
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 39m
        exp_samples: [{labels: '{}', value: 4}]
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{}', value: 2}]
      - expr: ALERTS{alertname="DunlinProblem", alertstate="firing"}
        eval_time: 70m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinProblem", alertstate="firing", severity="warning", code="backup_failed", node="g2", cell="north", role="gateway", labels=","}', value: 1}

  - name: without a broker, two gateways give one alert, and no device is called silent
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x99'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '0x60'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="g1", node="a"}', values: '0x60'}
      - {series: 'dunlin_broker_connected{instance="g1"}', values: '0x60'}
      - {series: 'dunlin_problem{instance="g1", node="g1", code="broker_not_connected", severity="critical"}', values: '1x60'}
      - {series: 'up{instance="g2", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_self_info{instance="g2", node="g2", role="gateway"}', values: '1x99'}
      - {series: 'dunlin_node_info{instance="g2", node="a", name="boiler", cell="north", role="agent"}', values: '1x99'}
      - {series: 'dunlin_node_heard{instance="g2", node="a"}', values: '0x60'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{instance="g2", node="a"}', values: '0x60'}
      - {series: 'dunlin_broker_connected{instance="g2"}', values: '0x60'}
      - {series: 'dunlin_problem{instance="g2", node="g2", code="broker_not_connected", severity="critical"}', values: '1x60'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS{alertname="DunlinProblem", alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinProblem", alertstate="firing", severity="critical", code="broker_not_connected", cell="-", role="-", labels=","}', value: 1}

  - name: one gateway has a wrong clock, and does not know of a renewed certificate
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="clock_skew", severity="warning"}', values: '1x10'}
      - {series: 'dunlin_clock_skew_seconds{instance="g2", node="a"}', values: '-2x10'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="certificate_expiring", severity="warning"}', values: '1x10'}
      - {series: 'dunlin_node_certificate_expiry_timestamp_seconds{instance="g2", node="a"}', values: '71280000x10'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 9m
        exp_samples: []

  - name: more urgent problems take the place of a problem in the metrics
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '1x9 stale'}
      - {series: 'dunlin_problems_unlisted{instance="g1", code="input_failing", severity="warning"}', values: '_x10 1x20'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{}', value: 1}]

  - name: a silence begins and ends no alert, and a flapping rule gives one
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_rule_firing{rule="early", node="a"}', values: '1x29 stale'}
      - {series: 'dunlin_rule_silenced{rule="early", node="a"}', values: '1x29 stale'}
      - {series: 'dunlin_rule_firing{rule="late", node="a"}', values: '1x29 stale'}
      - {series: 'dunlin_rule_silenced{rule="late", node="a"}', values: '0x9 1x19 stale'}
      - {series: 'dunlin_rule_firing{rule="flaps"}', values: '1 stale _ 1 stale _ 1 stale _ 1 stale _ 1 stale _ 1 stale _ 1 stale _ 1 stale _ 1 stale _ 1 stale _'}
      - {series: 'dunlin_rule_silenced{rule="flaps"}', values: '0 stale _ 0 stale _ 0 stale _ 0 stale _ 0 stale _ 0 stale _ 0 stale _ 0 stale _ 0 stale _ 0 stale _'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinRuleFiring", alertstate="firing"}
        eval_time: 29m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinRuleFiring", alertstate="firing", severity="critical", rule="late", node="a", cell="-", role="-", labels=","}', value: 1}
          - {labels: 'ALERTS{alertname="DunlinRuleFiring", alertstate="firing", severity="critical", rule="flaps", cell="-", role="-", labels=","}', value: 1}
      - expr: count(count_over_time(ALERTS[29m30s]) == 30)
        eval_time: 29m
        exp_samples: [{labels: '{}', value: 2}]
      - expr: ALERTS{alertname="DunlinRuleFiring", alertstate="firing"}
        eval_time: 40m
        exp_samples: []

  - name: an output refuses readings from two gateways
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x99'}
      - {series: 'dunlin_sink_refused_readings_total{instance="g1", sink="lake"}', values: '0x4 3+3x15 48x80'}
      - {series: 'dunlin_problem{instance="g1", node="g1", code="sink_problem", severity="warning", subject="sink lake"}', values: '_x5 1x20 stale'}
      - {series: 'dunlin_sink_refused_readings_total{instance="g2", sink="lake"}', values: '0x4 3+3x15 48x80'}
      - {series: 'dunlin_problem{instance="g2", node="g2", code="sink_problem", severity="warning", subject="sink lake"}', values: '_x5 1x20 stale'}
      - {series: 'dunlin_sink_lost_entries{instance="g1", sink="files"}', values: '2x4 7x99'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinSinkLosing", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinSinkLosing", alertstate="firing", severity="critical", sink="lake"}', value: 1}
          - {labels: 'ALERTS{alertname="DunlinSinkLosing", alertstate="firing", severity="critical", sink="files"}', value: 1}
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{}', value: 2}]
      - expr: ALERTS{alertname="DunlinSinkLosing", alertstate="firing"}
        eval_time: 95m
        exp_samples: []

  - name: a log has two histories
    interval: 1m
    input_series:
      - {series: 'dunlin_forks_total{instance="g1"}', values: '0x5 1x90'}
      - {series: 'dunlin_forks_total{instance="g2"}', values: '0x5 1x90'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinFork", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinFork", alertstate="firing", severity="critical"}', value: 1}
      - expr: ALERTS{alertname="DunlinFork", alertstate="firing"}
        eval_time: 80m
        exp_samples: []

  - name: a dead input on a device whose link drops every five minutes
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x60'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x60'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x60'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x3 0 1x3 0 1x3 0 1x3 0 1x3 0 1x3 0 1x3 0'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '1x3 stale 1x3 stale 1x3 stale 1x3 stale 1x3 stale 1x3 stale 1x3 stale'}
    promql_expr_test:
      - expr: count(count_over_time(ALERTS{alertstate="firing"}[19m30s]) == 20)
        eval_time: 30m
        exp_samples: [{labels: '{}', value: 1}]

  - name: an input is repaired, and its device is switched off two minutes later
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x60'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x60'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x60'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x21 0x38'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '1x19 stale'}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS
        eval_time: 26m
        exp_samples: []

  - name: an input fails just before its device is switched off
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x60'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x60'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x60'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x21 0x38'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '_x20 1 1 stale'}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 40m
        exp_samples: []

  - name: an episode that no scrape has seen firing
    interval: 1m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x20'}
      - {series: 'dunlin_rule_fired{instance="g1", rule="leak", node="a"}', values: '1x4 stale'}
    promql_expr_test:
      - expr: count(ALERTS{alertname="DunlinRuleFiring", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: ALERTS
        eval_time: 12m
        exp_samples: []
