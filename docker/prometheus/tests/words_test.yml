# Tests the texts of alerts. The other files test whether alerts fire.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [dunlin-nodes, dunlin-gateways, dunlin-replication, dunlin-nodes-storage, dunlin-trust]
tests:
  - name: a node is called by its name, a time is one for people
    interval: 1m
    input_series:
      - {series: 'dunlin_node_info{node="0a1b", name="boiler", cell="north", role="agent"}', values: '1x60'}
      - {series: 'dunlin_node_last_seen_timestamp_seconds{node="0a1b"}', values: '0x60'}
    alert_rule_test:
      - alertname: DunlinNodeSilent
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, node: 0a1b, name: boiler, cell: north, role: agent}
            exp_annotations:
              summary: boiler has been silent for 45m 0s
              description: >-
                A node without a schedule sends a message at least every five minutes. Check its power, link and certificate. It
                keeps its readings. If the device will not return, run `dunlin device revoke`.
  - name: a node without a name by its id
    interval: 1m
    input_series:
      - {series: 'dunlin_node_lag_seconds{node="0a1b"}', values: '0x60'}
      - {series: 'dunlin_clock_skew_seconds{node="0a1b"}', values: '8x60'}
    alert_rule_test:
      - alertname: DunlinClockSkew
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, node: 0a1b}
            exp_annotations:
              summary: The clock of 0a1b is 8s off
              description: >-
                One of the two clocks is stale, or uses a wrong time server. Compare
                `timedatectl` on the node and the gateway. The times of the readings may be wrong by this much.
