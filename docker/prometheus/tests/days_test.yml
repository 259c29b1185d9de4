# Alerts that compare with the last days. One value is four minutes, so 360 are a day.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 4m
group_eval_order: [dunlin-nodes, dunlin-alerts]
tests:
  - name: disks shrink and wear
    interval: 4m
    input_series:
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x400'}
      - {series: 'dunlin_node_info{instance="g1", node="b", name="boiler", cell="north", role="agent"}', values: '1x400'}
      - {series: 'dunlin_node_info{instance="g1", node="g1", name="boiler", cell="north", role="gateway"}', values: '1x400'}
      - {series: 'dunlin_node_info{instance="g1", node="g2", name="boiler", cell="north", role="gateway"}', values: '1x400'}
      - {series: 'dunlin_node_disk_free_bytes{node="a"}', values: '1000000000-1200000x150'}
      - {series: 'dunlin_node_disk_free_bytes{node="g1"}', values: '10000000000-12000000x150'}
      - {series: 'dunlin_node_disk_free_bytes{node="g2"}', values: '10000000000-2000000x150'}
      - {series: 'dunlin_node_bytes_written_total{node="a"}', values: '0+4000000x400'}
      - {series: 'dunlin_node_bytes_written_total{node="b"}', values: '0+2000000x400'}
      - {series: 'dunlin_node_bytes_written_total{node="g1"}', values: '0+240000000x400'}
      - {series: 'dunlin_node_bytes_written_total{node="g2"}', values: '0+200000000x400'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinNodeDiskFilling", alertstate="firing"}
        eval_time: 8h
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeDiskFilling", alertstate="firing", severity="warning", node="a", cell="north", role="agent", labels=","}', value: 1}
      - expr: ALERTS{alertname="DunlinDiskFilling", alertstate="firing"}
        eval_time: 8h
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinDiskFilling", alertstate="firing", severity="warning", node="g1", cell="north", role="gateway", labels=","}', value: 1}
      - expr: ALERTS{alertname="DunlinNodeWearsFlash", alertstate="firing"}
        eval_time: 8h
        exp_samples: []
      - expr: ALERTS{alertname="DunlinGatewayWearsFlash", alertstate="firing"}
        eval_time: 8h
        exp_samples: []
      - expr: ALERTS{alertname="DunlinNodeWearsFlash", alertstate="firing"}
        eval_time: 26h
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinNodeWearsFlash", alertstate="firing", severity="warning", node="a", cell="north", role="agent", labels=","}', value: 1}
      - expr: ALERTS{alertname="DunlinGatewayWearsFlash", alertstate="firing"}
        eval_time: 26h
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinGatewayWearsFlash", alertstate="firing", severity="warning", node="g1", cell="north", role="gateway", labels=","}', value: 1}

  - name: probes die after a day, beside doors and a dead input; their device is away for a while; one is repaired, and dies again
    interval: 4m
    input_series:
      - {series: 'up{instance="g1", job="dunlin"}', values: '1x1200'}
      - {series: 'dunlin_self_info{instance="g1", node="g1", role="gateway"}', values: '1x1200'}
      - {series: 'dunlin_node_info{instance="g1", node="a", name="boiler", cell="north", role="agent"}', values: '1x1200'}
      - {series: 'dunlin_node_heard{instance="g1", node="a"}', values: '1x499 0x29 1x670'}
      - {series: 'dunlin_stream_silent_seconds{instance="g1", node="a", stream="water"}', values: '10x379 10+240x119 stale _x29 36010+240x489 10x79 10+240x100'}
      - {series: 'dunlin_stream_silent_seconds{instance="g1", node="a", stream="door"}', values: '0+240x239 0+240x259 stale _x29 0+240x239 0+240x239 0+240x190'}
      - {series: 'dunlin_stream_silent_seconds{instance="g1", node="a", stream="cold"}', values: '10x499 stale _x29 10x670'}
      - {series: 'dunlin_series_silent_seconds{instance="g1", node="a", stream="cold", tags="unit=left"}', values: '_x395 3601+240x104 stale _x29 3601+240x489 stale'}
      - {series: 'dunlin_series_silent_seconds{instance="g1", node="a", stream="cold", tags="unit=door"}', values: '_x20 3601+240x99 stale _x259 3601+240x99 stale'}
      - {series: 'dunlin_stream_silent_seconds{instance="g1", node="a", stream="meter"}', values: '10x419 10+240x79 stale _x29 26410+240x489 10x180'}
      - {series: 'dunlin_problem{instance="g1", node="a", code="input_failing", severity="warning"}', values: '_x420 1x79 stale _x29 1x489 stale'}
    promql_expr_test:
      - expr: ALERTS{alertname="DunlinStreamSilent", alertstate="firing"}
        eval_time: 26h
        exp_samples: []
      - expr: ALERTS{alertname="DunlinStreamSilent", alertstate="firing"}
        eval_time: 67h
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinStreamSilent", alertstate="firing", severity="warning", stream="water", node="a", cell="north", role="agent", labels=","}', value: 1}
          - {labels: 'ALERTS{alertname="DunlinStreamSilent", alertstate="firing", severity="warning", stream="cold", tags="unit=left", node="a", cell="north", role="agent", labels=","}', value: 1}
      - expr: count(count_over_time(ALERTS{alertname="DunlinStreamSilent", alertstate="firing"}[39h59m]) == 600)
        eval_time: 67h
        exp_samples: [{labels: '{}', value: 2}]
      - expr: count(max_over_time(ALERTS{alertname="DunlinStreamSilent", alertstate="firing"}[3d]))
        eval_time: 67h
        exp_samples: [{labels: '{}', value: 2}]
      - expr: ALERTS
        eval_time: 70h
        exp_samples: []
      - expr: ALERTS{alertname="DunlinStreamSilent", alertstate="firing"}
        eval_time: 78h
        exp_samples:
          - {labels: 'ALERTS{alertname="DunlinStreamSilent", alertstate="firing", severity="warning", stream="water", node="a", cell="north", role="agent", labels=","}', value: 1}
