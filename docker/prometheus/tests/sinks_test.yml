rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m

tests:
  - name: one sink is down, one is slow, and one was away for three minutes
    interval: 1m
    input_series:
      - {series: 'dunlin_sink_up{sink="down"}', values: '1x5 0x25'}
      - {series: 'dunlin_sink_up{sink="slow"}', values: '1x30'}
      - {series: 'dunlin_sink_lag_seconds{sink="slow"}', values: '0+60x30'}
      - {series: 'dunlin_sink_up{sink="back"}', values: '1x16 0x3 1x10'}
    promql_expr_test:
      - expr: count by (sink) (ALERTS{alertname="DunlinSinkBehind", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{sink="down"}', value: 1}
          - {labels: '{sink="slow"}', value: 1}

  - name: new losses fire, and old ones do not
    interval: 1m
    input_series:
      - {series: 'dunlin_sink_lost_entries{sink="losing"}', values: '0x80 7x10'}
      - {series: 'dunlin_sink_lost_entries{sink="earlier"}', values: '0x5 7x85'}
      - {series: 'dunlin_sink_refused_readings_total{sink="refusing"}', values: '0x80 3x10'}
    promql_expr_test:
      - expr: count by (sink) (ALERTS{alertname="DunlinSinkLosing", alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - {labels: '{sink="losing"}', value: 1}
          - {labels: '{sink="refusing"}', value: 1}
