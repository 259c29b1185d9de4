rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m

tests:
  - name: one sink is down, and one is slow
    interval: 1m
    input_series:
      - {series: 'dunlin_sink_up{sink="down"}', values: '1x5 0x25'}
      - {series: 'dunlin_sink_up{sink="slow"}', values: '1x30'}
      - {series: 'dunlin_sink_lag_seconds{sink="slow"}', values: '0+60x30'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinSinkBehind", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinSinkBehind", alertstate="firing", severity="warning", sink="down"}', value: 1}
          - {labels: 'ALERTS{alertname="DunlinSinkBehind", alertstate="firing", severity="warning", sink="slow"}', value: 1}

  - name: an output that restarts for three minutes, and a loss of long ago
    interval: 1m
    input_series:
      - {series: 'dunlin_sink_up{sink="back"}', values: '1x82 0x3 1x10'}
      - {series: 'dunlin_sink_lost_entries{sink="back"}', values: '0x5 7x90'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinSinkBehind", alertstate="firing"}
        eval_time: 85m
        exp_samples: []
      - expr: ALERTS{alertname="DunlinSinkLosing", alertstate="firing"}
        eval_time: 85m
        exp_samples: []

  - name: one sink loses entries, and the output of another refuses readings
    interval: 1m
    input_series:
      - {series: 'dunlin_sink_lost_entries{sink="losing"}', values: '0x10 7x10'}
      - {series: 'dunlin_sink_refused_readings_total{sink="refusing"}', values: '0x10 3x10'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinSinkLosing", alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinSinkLosing", alertstate="firing", severity="critical", sink="losing"}', value: 1}
          - {labels: 'ALERTS{alertname="DunlinSinkLosing", alertstate="firing", severity="critical", sink="refusing"}', value: 1}
