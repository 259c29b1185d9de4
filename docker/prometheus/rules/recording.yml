# Several gateways or peers report each node. These rules give one value for each node, and keep what
# the alerts need while nobody reports. Each rule may use those before it, and its own last result.
# No series here has a node's name in its identity, except dunlin:node:info.
groups:
  - name: dunlin-nodes
    rules:
      # Problems that every gateway may have for the same cause. They lose their node.
      - record: dunlin:shared:problem
        expr: >
          max by (instance, code, severity, subject) (
            dunlin_problem{severity!="notice", code=~"authority_failing|broker_not_connected|changes_lost|consensus_.+|correction_broken|device_refused|name_shared|retention_renamed|rule_problem|server_unusable|sink_down|sink_problem|table_problem"}
            unless on (instance, node) dunlin_self_info{role="agent"})
      # All causes of alerts that a gateway knows without hearing a device.
      - record: dunlin:shared:present
        expr: >
          dunlin:shared:problem
          or max by (instance, rule, node) (dunlin_rule_firing)
          or max by (instance, sink) (
            dunlin_sink_lost_entries > (last_over_time(dunlin_sink_lost_entries[1d] offset 1h)
                                        or min_over_time(dunlin_sink_lost_entries[1h]))
            or increase(dunlin_sink_refused_readings_total[1h]) > 0)
      # Targets that are down, or have started so recently that they may not have found a problem again.
      - record: dunlin:target:doubtful
        expr: >
          max by (instance, program) (
            min_over_time(up{job="dunlin"}[10m]) == 0
            or changes(process_start_time_seconds{job="dunlin"}[10m]) > 0)
          and on (instance) up{job="dunlin"}
      # Such a cause stays known while its gateway is doubtful, unless another one has seen it end.
      - record: dunlin:shared:known
        expr: >
          dunlin:shared:present
          or (dunlin:shared:known and on (instance) dunlin:target:doubtful
              unless ignoring (instance) (
                dunlin:shared:known unless dunlin:shared:present unless on (instance) dunlin:target:doubtful))
      # Exists while targets are doubtful, and no other one watches the nodes.
      - record: dunlin:fleet:unwatched
        expr: >
          count(dunlin:target:doubtful)
          unless on () (dunlin_self_info{role!="agent"} unless on (instance) dunlin:target:doubtful)
      # One series with the value 1 for each node. Gateways may report different names for a while,
      # and learn cells anew after a start. `up` covers a scrape that ends between two of these rules.
      - record: dunlin:node:info
        expr: >
          topk by (node) (1, max by (node, name, cell, role) (
            dunlin_node_info{cell!=""} unless on (instance) dunlin_self_info{role="agent"}))
          or on (node) (dunlin:node:info{cell!=""} and on (node) dunlin_node_info)
          or on (node) topk by (node) (1, max by (node, name, cell, role) (
            dunlin_node_info unless on (instance) dunlin_self_info{role="agent"}))
          or on (node) (dunlin:node:info and on () (
            dunlin:fleet:unwatched or up{job="dunlin"} == 0 unless on () dunlin_self_info{role!="agent"}))
      - record: dunlin:node:label
        expr: >
          max by (node, label) (dunlin_node_label)
          or dunlin:node:label and on () (up{job="dunlin"} == 0) unless on () dunlin_node_label
      # Nodes whose present state nobody has. Their alerts go on.
      - record: dunlin:node:unknown
        expr: >
          group by (node) (
            (dunlin:node:info and on (node) (dunlin_node_heard == 0)
             or dunlin:node:info and on () (dunlin:target:doubtful{program!="agent"} or dunlin:fleet:unwatched))
            unless on (node) (dunlin_node_heard == 1 unless on (instance) dunlin:target:doubtful)
            or last_over_time(dunlin_self_info[15m]) and on (instance) dunlin:target:doubtful)
      # The alerts that fire, without the labels that only describe their node. One that is pending
      # again after a restart of Prometheus counts, too.
      - record: dunlin:alert:firing
        expr: >
          group by (alertname, node, code, severity, subject, rule, sink, stream, tags) (ALERTS{alertname=~"Dunlin.+"})
          and group by (alertname, node, code, severity, subject, rule, sink, stream, tags) (
            last_over_time(ALERTS{alertname=~"Dunlin.+", alertstate="firing"}[10m]))
      # Those that go on, because nobody can tell whether their cause has ended.
      - record: dunlin:alert:held
        expr: >
          dunlin:alert:firing{alertname!="DunlinRuleFiring"} and on (node) dunlin:node:unknown unless dunlin:alert:ending
          or dunlin:alert:firing and on (node, code, subject, rule, sink) dunlin:shared:known
          or dunlin:alert:firing{code!=""} and on (code, severity) dunlin_problems_unlisted
          or dunlin:alert:firing{rule!=""} and on () (dunlin_rules_unlisted > 0)

      # The problems of single nodes. If Prometheus scrapes a node itself, what others repeat is left out.
      - record: dunlin:node:problem
        expr: >
          max by (node, code, severity, subject) (
            dunlin_problem{severity!="notice", code!~"offline|rule_firing"}
            unless on (instance, code) dunlin:shared:problem
            unless (dunlin_problem{code=~"broker_not_connected|not_acknowledged"} and on (instance) dunlin_self_info{role="agent"})
            unless (dunlin_problem{code=~"reported|input_failing|readings_refused|too_many_series|budget_low|former_key"}
                    and on (node) last_over_time(dunlin_self_info[15m]) unless on (instance, node) dunlin_self_info))
      # The problems that begin an alert. The others follow from a gateway or peer that is away, or from
      # the wrong clock or old knowledge of the one that reports them, or have an alert of their own.
      - record: dunlin:problem:new
        expr: >
          max by (node, code, severity, subject) (
            (dunlin:node:problem{code!="disk_low"} or dunlin:shared:problem)
            unless on (code) (dunlin_problem{code=~"authority_failing|gateway_missing|peer_unreachable|server_unusable"}
                              and on (instance) (dunlin_peers{role!="agent", state=~"stale|down"} > 0))
            unless (dunlin:node:problem{code="clock_skew"} and on (node) (abs(dunlin_clock_skew_seconds) <= 5))
            unless (dunlin:node:problem{code=~"certificate_expir.+"}
                    and on (node) (dunlin_node_certificate_expiry_timestamp_seconds > time() + 21 * 86400))
            unless (dunlin:shared:problem{code="sink_problem"}
                    and on (subject) label_replace(dunlin:shared:present{sink!=""}, "subject", "sink $1", "sink", "(.+)")))
      # When such a problem was last seen. It stays while its node is away.
      - record: dunlin:problem:seen
        expr: 0 * dunlin:problem:new + time() or dunlin:problem:seen and on (node) dunlin:node:unknown
      - record: dunlin:rule:new
        expr: max by (rule, node) (dunlin_rule_firing > dunlin_rule_silenced or dunlin_rule_fired)

      # Each cell counts once, as seen by the gateway that hears most of it.
      - record: dunlin:fleet:agents
        expr: >
          sum by (state) (max by (cell, state) (dunlin_agents{state="reporting"})
                          or min by (cell, state) (dunlin_agents{state="away"}))
      # If nobody knows when it heard a node, the staleness stands in. A gateway without its broker hears nobody.
      - record: dunlin:node:silent_seconds
        expr: >
          (time() - max by (node) (dunlin_node_last_seen_timestamp_seconds)
           or min by (node) (dunlin_node_staleness_seconds))
          and on (node) ((dunlin_node_last_seen_timestamp_seconds or dunlin_node_staleness_seconds)
                         unless on (instance) (dunlin_broker_connected == 0 or dunlin_self_info{role="agent"}))
      # Entries lost in the last hour, or during an outage that has ended in it. If no gateway knew the
      # node, this counts all entries that it ever lost, but only from gateways that were up an hour ago.
      - record: dunlin:node:lost_entries_an_hour
        expr: >
          max by (node) (dunlin_node_lost_entries) - max by (node) (last_over_time(dunlin_node_lost_entries[1d] offset 1h))
          or max by (node) (dunlin_node_lost_entries and on (instance) (up{job="dunlin"} offset 1h == 1))
          or max by (node) (dunlin_node_lost_entries - min_over_time(dunlin_node_lost_entries[1h]))
      - record: dunlin:node:disk_free_bytes
        expr: min by (node) (dunlin_node_disk_free_bytes)
      - record: dunlin:node:disk_filling
        expr: >
          group by (node) (
            dunlin:node:problem{code="disk_low"}
            or dunlin:node:disk_free_bytes < 1024 * 1024 * 1024 and on (node) dunlin:node:info{role="gateway"}
            or predict_linear(dunlin:node:disk_free_bytes[6h], 3 * 86400) < 0
               and dunlin:node:disk_free_bytes and last_over_time(dunlin:node:disk_free_bytes[6h] offset 6h))
      # Too low until the node has been reported for a day, and never too high.
      - record: dunlin:node:bytes_written_a_day
        expr: max by (node) (increase(dunlin_node_bytes_written_total[1d])) and on (node) dunlin:node:info

      # Only a gateway that saw a silence begin remembers it when the device restarts.
      - record: dunlin:stream:silent_seconds
        expr: max by (node, stream, tags) (dunlin_stream_silent_seconds or dunlin_series_silent_seconds)
      # Without the silences that began with the failure of an input, and the series of a silent stream.
      - record: dunlin:stream:unexplained_seconds
        expr: >
          dunlin:stream:silent_seconds
          unless (abs(time() - dunlin:stream:silent_seconds - on (node) group_left ()
                      min by (node) (ALERTS_FOR_STATE{alertname="DunlinProblem", code="input_failing"})) < 900)
          unless (abs(time() - dunlin:stream:silent_seconds - on (node) group_left ()
                      max by (node) (ALERTS_FOR_STATE{alertname="DunlinProblem", code="input_failing"})) < 900)
          unless (dunlin:stream:silent_seconds{tags!=""} and on (node, stream) (dunlin:stream:silent_seconds{tags=""} > 3000))
      # Some streams are silent for days, such as that of a door. So each may be silent three times as long as
      # in the week before, and for a day while it is new. The limit is fixed when a silence begins. A series
      # with tags has values only from the second hour of a silence.
      - record: dunlin:stream:fresh
        expr: 0 * (dunlin:stream:silent_seconds{tags=""} < 1200 or dunlin:stream:silent_seconds{tags!=""} < 4200)
      - record: dunlin:stream:limit_seconds
        expr: >
          dunlin:stream:fresh + 86400
            unless on (node, stream) last_over_time(dunlin:stream:silent_seconds{tags=""}[1d] offset 1d)
          or dunlin:stream:fresh + 3 * max_over_time(dunlin:stream:usual_seconds[7d])
          or dunlin:stream:fresh
          or last_over_time(dunlin:stream:limit_seconds[1d]) and dunlin:stream:silent_seconds
      - record: dunlin:stream:dead_seconds
        expr: >
          dunlin:stream:silent_seconds > 3600
          and (dunlin:stream:unexplained_seconds > dunlin:stream:limit_seconds
               or dunlin:stream:silent_seconds and on (node, stream, tags) dunlin:alert:firing{stream!=""})
      # An outage must not become the measure of what is usual. A series with tags has no other measure.
      - record: dunlin:stream:usual_seconds
        expr: >
          dunlin:stream:unexplained_seconds{tags=""} unless dunlin:stream:dead_seconds
          or dunlin:stream:unexplained_seconds{tags!=""} unless dunlin:stream:fresh

      # Alerts whose cause was seen to end. Only keep_firing_for keeps them, even if their node goes away.
      - record: dunlin:alert:ending
        expr: >
          (dunlin:alert:firing{alertname="DunlinProblem"} unless on (node, code, severity, subject) dunlin:node:problem
           or dunlin:alert:firing{alertname="DunlinStreamSilent"} unless on (node, stream, tags) dunlin:stream:dead_seconds
           or dunlin:alert:firing{alertname="DunlinLosses"} unless on (node) (dunlin:node:lost_entries_an_hour > 0)
           or dunlin:alert:firing{alertname=~".+DiskFilling"} unless on (node) dunlin:node:disk_filling)
          and on (node) (dunlin_node_heard == 1 unless on (node) dunlin:node:unknown)
          or dunlin:alert:ending and on (node) dunlin:node:unknown
