# A summary says what is wrong, and a description says what to do. docs/reference/monitoring.md has the reasons
# for the thresholds.
#
# An alert's labels are its identity, so the name of a node is only an annotation. dunlin:alert:held keeps an
# alert firing while nobody can tell whether its cause lasts. keep_firing_for covers the restart of a device,
# and joins the episodes of a cause that comes and goes.
groups:
  - name: dunlin-alerts
    rules:
      # Agents and peers that Prometheus scrapes need the target label program="agent". A group needs no gateway.
      - alert: DunlinGatewayDown
        expr: >
          up{job="dunlin", program!="agent"} == 0
          or absent(up{job="dunlin", program!="agent"}) unless on () (dunlin_group_links unless on () dunlin_broker_connected)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.instance }}Gateway {{ . }} does not answer{{ else }}No gateway and no peer answers{{ end }}"
          description: >-
            Look at its log (docker compose logs, or journalctl -u dunlin-gateway) and start it again.
            Agents keep their readings until a gateway is back, or send them to another gateway.
            If no instance is named, all peers are down, or the configuration of Prometheus has no gateway.

      # The severity is that of the problem. Once a problem has been seen over five minutes, a link that
      # drops no longer begins the wait anew.
      - alert: DunlinProblem
        expr: >
          dunlin:problem:new
          or dunlin:problem:seen - min_over_time(dunlin:problem:seen[1h]) >= 300
          or max by (node, code, severity, subject) (
            dunlin:alert:held{alertname="DunlinProblem"}
            or dunlin:alert:firing{alertname="DunlinProblem"} and on (node, code, severity, subject) dunlin:node:problem)
        for: 5m
        keep_firing_for: 5m
        # No result is empty, because the series ALERTS would then show the template.
        labels: &node
          cell: '{{ range printf "dunlin:node:info{node=%q, cell=~`.+`}" $labels.node | query }}{{ .Labels.cell }}{{ else }}-{{ end }}'
          role: '{{ range printf "dunlin:node:info{node=%q}" $labels.node | query }}{{ .Labels.role }}{{ else }}-{{ end }}'
          labels: >-
            ,{{ range printf "dunlin:node:label{node=%q}" $labels.node | query | sortByLabel "label" }}{{ .Labels.label }},{{ end }}
        annotations:
          name: &name '{{ range printf "dunlin:node:info{node=%q}" $labels.node | query }}{{ .Labels.name }}{{ end }}'
          summary: >-
            {{ with printf "dunlin:node:info{node=%q, name!=''}" $labels.node | query -}}
            {{ (first .).Labels.name }}{{ else }}{{ or $labels.node "Dunlin" }}{{ end }} has the problem {{ $labels.code }}{{ with $labels.subject }} ({{ . }}){{ end }}
          description: >-
            `dunlin status` and the console give the cause, and say what to do. With several gateways, ask
            the one whose metric dunlin_problem has it.

      # A silence of Dunlin keeps this alert from beginning, but does not end it.
      - alert: DunlinRuleFiring
        expr: dunlin:rule:new or max by (rule, node) (dunlin:alert:held{alertname="DunlinRuleFiring"})
        keep_firing_for: 5m
        labels: {<<: *node, severity: critical}
        annotations:
          name: *name
          summary: >-
            The rule {{ $labels.rule }} fires{{ if $labels.node }} for {{ with printf "dunlin:node:info{node=%q, name!=''}" $labels.node | query -}}
            {{ (first .).Labels.name }}{{ else }}{{ $labels.node }}{{ end }}{{ end }}
          description: >-
            `dunlin rule list` and the console's page Alerts show the sensors and their values.

      # While DunlinGatewayDown fires, it stands for the gateways that are silent.
      - alert: DunlinNodeSilent
        expr: >
          dunlin:node:silent_seconds > 1800
          unless dunlin:node:silent_seconds <= max by (node) (dunlin_node_silence_max_seconds)
          unless on (node) (dunlin:node:info{role="gateway"} and on () (up{job="dunlin", program!="agent"} == 0))
          or max by (node) (dunlin:alert:held{alertname="DunlinNodeSilent"})
        for: 5m
        keep_firing_for: 5m
        labels: {<<: *node, severity: warning}
        annotations:
          name: *name
          summary: >-
            {{ with printf "dunlin:node:info{node=%q, name!=''}" $labels.node | query -}}
            {{ (first .).Labels.name }}{{ else }}{{ $labels.node }}{{ end }} has been silent for over half an hour
          description: >-
            A node without a schedule sends a message at least every five minutes. Check its power, link and
            certificate. It keeps its readings. If the device will not return, run `dunlin device revoke`.
            In a group, drop the series of its node with metric_relabel_configs instead ("Remove a peer" in the guide).

      - alert: DunlinStreamSilent
        expr: >
          dunlin:stream:dead_seconds
          or max by (node, stream, tags) (dunlin:alert:held{alertname="DunlinStreamSilent"})
        for: 5m
        keep_firing_for: 5m
        labels: {<<: *node, severity: warning}
        annotations:
          name: *name
          summary: >-
            {{ with printf "dunlin:node:info{node=%q, name!=''}" $labels.node | query -}}
            {{ (first .).Labels.name }}{{ else }}{{ $labels.node }}{{ end }} has no readings of {{ $labels.stream }}{{ with $labels.tags }} with {{ . }}{{ end }}
          description: >-
            The silence is far longer than any of the last week. Check the sensor, its cable and the log of
            the device (input_failed, input_hangs, readings_refused). If the sensor is gone for good, retire it.

      - alert: DunlinLosses
        expr: dunlin:node:lost_entries_an_hour > 0 or max by (node) (dunlin:alert:held{alertname="DunlinLosses"})
        keep_firing_for: 5m
        labels: {<<: *node, severity: critical}
        annotations:
          name: *name
          summary: >-
            {{ with printf "dunlin:node:info{node=%q, name!=''}" $labels.node | query -}}
            {{ (first .).Labels.name }}{{ else }}{{ $labels.node }}{{ end }} has lost entries
          description: >-
            The device reached its disk bound before any gateway had these entries. Repair its link or a
            gateway. You can also raise [storage] max_bytes, or choose with `overflow` what a full device
            drops.

      - alert: DunlinSinkLosing
        expr: max by (sink) (dunlin:shared:present{sink!=""} or dunlin:alert:held{alertname="DunlinSinkLosing"})
        keep_firing_for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Readings do not reach the output of the sink {{ $labels.sink }}"
          description: >-
            The gateway deleted them before the output took them, or the output refused them. `dunlin sink list`
            says which. Bring the output back, or give the gateway more room.

      - alert: DunlinDiskFilling
        expr: >
          dunlin:node:disk_filling and on (node) dunlin:node:info{role="gateway"}
          or max by (node) (dunlin:alert:held{alertname="DunlinDiskFilling"})
        for: 15m
        keep_firing_for: 5m
        labels: {<<: *node, severity: warning}
        annotations:
          name: *name
          summary: &disk >-
            The disk of {{ with printf "dunlin:node:info{node=%q, name!=''}" $labels.node | query -}}
            {{ (first .).Labels.name }}{{ else }}{{ $labels.node }}{{ end }} will be full soon
          description: >-
            Less than 1 GiB is free, or the disk will be full within days. Install a larger disk, or
            delete old readings with [storage] max_bytes or with max_age of a track. Below
            min_free_bytes (256 MiB) a gateway refuses new readings.
      - alert: DunlinNodeDiskFilling
        expr: >
          dunlin:node:disk_filling unless on (node) dunlin:node:info{role="gateway"}
          or max by (node) (dunlin:alert:held{alertname="DunlinNodeDiskFilling"})
        for: 15m
        keep_firing_for: 5m
        labels: {<<: *node, severity: warning}
        annotations:
          name: *name
          summary: *disk
          description: >-
            Less than 64 MiB is free, or the disk will be full within three days. [storage] max_bytes limits
            the log, so look for another program that fills the disk. A full disk stops new readings.

      # An outage lowers the sum of the last day, so these alerts last for a day more.
      - alert: DunlinGatewayWearsFlash
        expr: >
          dunlin:node:bytes_written_a_day > 80e9 and on (node) dunlin:node:info{role="gateway"}
          or max by (node) (dunlin:alert:held{alertname="DunlinGatewayWearsFlash"})
        for: 1h
        keep_firing_for: 1d
        labels: {<<: *node, severity: warning}
        annotations:
          name: *name
          summary: >-
            {{ with printf "dunlin:node:info{node=%q, name!=''}" $labels.node | query -}}
            {{ (first .).Labels.name }}{{ else }}{{ $labels.node }}{{ end }} writes more than 80 GB a day to its disk
          description: >-
            That wears out a disk that is rated for 150 TB in five years. A longer flush_interval on the
            agents' tracks gives fewer and larger writes. Or use a disk with a higher rating.
      - alert: DunlinNodeWearsFlash
        expr: >
          dunlin:node:bytes_written_a_day > 1e9 unless on (node) dunlin:node:info{role="gateway"}
          or max by (node) (dunlin:alert:held{alertname="DunlinNodeWearsFlash"})
        for: 1h
        keep_firing_for: 1d
        labels: {<<: *node, severity: warning}
        annotations:
          name: *name
          summary: >-
            {{ with printf "dunlin:node:info{node=%q, name!=''}" $labels.node | query -}}
            {{ (first .).Labels.name }}{{ else }}{{ $labels.node }}{{ end }} writes more than 1 GB a day to its flash
          description: >-
            That wears out 8 GB of flash with 1000 cycles within ten years, if the flash writes two bytes for
            each byte that it gets. A longer flush_interval on the node's tracks writes less.

      # A peer with a forked log has a critical problem instead, which lasts.
      - alert: DunlinFork
        expr: >
          sum(increase(dunlin_forks_total[1h])) > 0
          unless on () dunlin_problem{code="forked", severity="critical"}
        labels: {severity: critical}
        annotations:
          summary: A log has two histories
          description: >-
            Somebody copied or restored the node's database, or stole its key. /v1/nodes names the log
            (`forked`), and the quarantine has the losing branch. If nobody copied or restored the database,
            run `dunlin device revoke` and enrol the device again.
