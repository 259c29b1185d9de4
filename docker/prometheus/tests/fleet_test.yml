rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dunlin-nodes, dunlin-alerts]
tests:
  - name: gateways with the same cells
    interval: 1m
    input_series:
      - {series: 'dunlin_agents{instance="gateway-1", cell="north", state="reporting"}', values: '3x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="north", state="away"}', values: '1x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="north", state="reporting"}', values: '3x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="north", state="away"}', values: '1x2'}
    promql_expr_test:
      - expr: dunlin:fleet:agents
        eval_time: 1m
        exp_samples:
          - {labels: 'dunlin:fleet:agents{state="reporting"}', value: 3}
          - {labels: 'dunlin:fleet:agents{state="away"}', value: 1}

  - name: gateways with disjoint cells that have never met
    interval: 1m
    input_series:
      - {series: 'dunlin_agents{instance="gateway-1", cell="north", state="reporting"}', values: '3x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="north", state="away"}', values: '1x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="south", state="reporting"}', values: '5x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="south", state="away"}', values: '2x2'}
    promql_expr_test:
      - expr: dunlin:fleet:agents
        eval_time: 1m
        exp_samples:
          - {labels: 'dunlin:fleet:agents{state="reporting"}', value: 8}
          - {labels: 'dunlin:fleet:agents{state="away"}', value: 3}

  - name: gateways with overlapping cells that do not hear each other
    interval: 1m
    input_series:
      - {series: 'dunlin_agents{instance="gateway-1", cell="north", state="reporting"}', values: '3x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="north", state="away"}', values: '1x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="middle", state="reporting"}', values: '2x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="middle", state="away"}', values: '0x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="south", state="reporting"}', values: '0x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="south", state="away"}', values: '7x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="north", state="reporting"}', values: '0x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="north", state="away"}', values: '4x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="middle", state="reporting"}', values: '2x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="middle", state="away"}', values: '0x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="south", state="reporting"}', values: '5x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="south", state="away"}', values: '2x2'}
    promql_expr_test:
      - expr: dunlin:fleet:agents
        eval_time: 1m
        exp_samples:
          - {labels: 'dunlin:fleet:agents{state="reporting"}', value: 10}
          - {labels: 'dunlin:fleet:agents{state="away"}', value: 3}

  - name: a new gateway that does not know the cell of a dead agent yet
    interval: 1m
    input_series:
      - {series: 'dunlin_agents{instance="gateway-1", cell="north", state="reporting"}', values: '3x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="north", state="away"}', values: '1x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="", state="reporting"}', values: '0x2'}
      - {series: 'dunlin_agents{instance="gateway-1", cell="", state="away"}', values: '0x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="", state="reporting"}', values: '0x2'}
      - {series: 'dunlin_agents{instance="gateway-2", cell="", state="away"}', values: '1x2'}
    promql_expr_test:
      - expr: dunlin:fleet:agents
        eval_time: 1m
        exp_samples:
          - {labels: 'dunlin:fleet:agents{state="reporting"}', value: 3}
          - {labels: 'dunlin:fleet:agents{state="away"}', value: 1}
