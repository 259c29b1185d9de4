# Several gateways report each node. These rules give one value for each node, with its name.
groups:
  - name: dunlin-nodes
    rules:
      # One series with the value 1 for each node. Gateways may report different names for a while.
      # The ranges of ten minutes keep the alert for a dead node firing while its gateways restart.
      - record: dunlin:node:info
        expr: >
          topk by (node) (1, max by (node, name, cell, role) (dunlin_node_info{cell!=""}))
          or on (node) topk by (node) (1, max by (node, name, cell, role) (last_over_time(dunlin_node_info{cell!=""}[10m])))
          or on (node) topk by (node) (1, max by (node, name, cell, role) (last_over_time(dunlin_node_info[10m])))
          or on (node) 0 * max by (node) (dunlin_node_lag_seconds) + 1
      # Each cell counts once, as seen by the gateway that hears most of it.
      - record: dunlin:fleet:agents
        expr: >
          sum by (state) (max by (cell, state) (dunlin_agents{program!="agent", state="reporting"})
                          or min by (cell, state) (dunlin_agents{program!="agent", state="away"}))
      # If no gateway knows when it heard a node, the staleness stands in.
      - record: dunlin:node:silent_seconds
        expr: >
          (time() - max by (node) (last_over_time(dunlin_node_last_seen_timestamp_seconds[10m]))
           or min by (node) (dunlin_node_staleness_seconds{program!="agent"}))
          * on (node) group_left (name, cell, role) dunlin:node:info
      - record: dunlin:node:clock_skew_seconds
        expr: >
          max by (node) (abs(dunlin_clock_skew_seconds))
          * on (node) group_left (name, cell, role) dunlin:node:info
      - record: dunlin:node:certificate_left_seconds
        expr: >
          (max by (node) (dunlin_node_certificate_expiry_timestamp_seconds) - time())
          * on (node) group_left (name, cell, role) dunlin:node:info
      # Entries lost in the last hour. If no gateway reported the node an hour ago, this counts all entries
      # that it ever lost, but only from gateways that were up then.
      - record: dunlin:node:lost_entries_an_hour
        expr: >
          (max by (node) (dunlin_node_lost_entries and on (instance) up{job="dunlin"} offset 1h)
             unless on (node) dunlin_node_lost_entries offset 1h
           or on (node) max by (node) (dunlin_node_lost_entries - min_over_time(dunlin_node_lost_entries[1h])))
          * on (node) group_left (name, cell, role) dunlin:node:info
      - record: dunlin:node:disk_free_bytes
        expr: >
          min by (node) (dunlin_node_disk_free_bytes)
          * on (node) group_left (name, cell, role) dunlin:node:info
      - record: dunlin:stream:silent_seconds
        expr: >
          min by (node, stream) (dunlin_stream_silent_seconds)
          * on (node) group_left (name, cell, role) dunlin:node:info
      # Too low until the node has been reported for a day, and never too high.
      - record: dunlin:node:bytes_written_a_day
        expr: >
          max by (node) (increase(dunlin_node_bytes_written_total[1d]))
          * on (node) group_left (name, cell, role) dunlin:node:info
