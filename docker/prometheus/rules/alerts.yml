# A summary says what is wrong, and a description says what to do. docs/reference/monitoring.md has the reasons
# for the thresholds.
groups:
  - name: dunlin-gateways
    rules:
      # Agents that Prometheus scrapes need the target label program="agent". These alerts leave them out,
      # because the gateways report the same about them.
      - alert: DunlinGatewayDown
        expr: up{job="dunlin", program!="agent"} == 0 or absent(up{job="dunlin", program!="agent"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Gateway {{ $labels.instance }} does not answer"
          description: >-
            Look at its log (docker compose logs, or journalctl -u dunlin-gateway) and start it again.
            Agents keep their readings until a gateway is back, or send them to another gateway.
            If no instance is named, the configuration of Prometheus has no gateway.
      - alert: DunlinBrokerAway
        expr: dunlin_broker_connected == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no connection to the broker"
          description: >-
            Check that the broker runs. `healthcheck` and the log event broker_not_reached give the reason,
            such as a wrong password, certificate or address. Agents keep their readings meanwhile.
      - alert: DunlinStoreNotWritable
        expr: dunlin_store_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its database"
          description: >-
            The disk is full, read-only or broken; the log names the error. The gateway acknowledges nothing,
            so agents keep their readings. Make room or replace the disk, then start the gateway again.
      - alert: DunlinSinkBehind
        expr: dunlin_sink_up == 0 or dunlin_sink_lag_seconds > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The sink {{ $labels.sink }} of {{ $labels.instance }} is down or behind"
          description: >-
            `dunlin sink list` gives the reason. Check that the output runs, and its load. The gateway keeps the
            readings until its disk bound is reached.
      - alert: DunlinSinkLosing
        expr: >
          dunlin_sink_lost_entries - min_over_time(dunlin_sink_lost_entries[1h]) > 0
          or increase(dunlin_sink_refused_readings_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Readings do not reach the output of the sink {{ $labels.sink }} of {{ $labels.instance }}"
          description: >-
            The gateway deleted them before the output took them, or the output refused them. `dunlin sink list`
            says which. Bring the output back, or give the gateway more room.
      - alert: DunlinConsensusAway
        expr: dunlin_consensus_available == 0 unless dunlin_consensus_halted == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write agreed tables"
          description: >-
            etcd has no quorum, is out of reach, or refuses the gateway. The log line consensus_unavailable
            has the reason. Readings and other tables go on.
      - alert: DunlinConsensusHalted
        expr: dunlin_consensus_halted == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has halted the writes to agreed tables"
          description: >-
            etcd was restored or replaced, and may lack writes. Let all gateways replicate, then run
            dunlin sql 'CONSENSUS RECOVER' on one of them.
      - alert: DunlinDiskFilling
        expr: >
          dunlin_disk_free_bytes{program!="agent"} < 1024 * 1024 * 1024
          or (predict_linear(dunlin_disk_free_bytes{program!="agent"}[6h], 3 * 86400) < 0
              and dunlin_disk_free_bytes{program!="agent"} offset 6h)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full soon"
          description: >-
            Less than 1 GiB is free, or the disk will be full within three days. Install a larger disk, or
            delete old readings with [storage] max_bytes or with max_age of a track. Below
            min_free_bytes (256 MiB) a gateway refuses new readings.
      - alert: DunlinGatewayWearsFlash
        expr: increase(dunlin_bytes_written_total{program!="agent"}[1d]) > 80e9
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} writes {{ $value | humanize }}B a day to its disk"
          description: >-
            More than 80 GB a day wear out a disk that is rated for 150 TB in five years. A longer
            flush_interval on the agents' tracks gives fewer and larger writes. Or use a disk with a
            higher rating.
      - alert: DunlinGatewayCertificateExpiring
        expr: dunlin_certificate_expiry_timestamp_seconds{program!="agent"} - time() < 21 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: >-
            The gateway renews it through the fleet's server, and `dunlin status` says why that fails.
            Without a server, renew its bundle. The broker refuses an expired certificate.

  - name: dunlin-replication
    rules:
      - alert: DunlinLagHigh
        expr: max by (instance, cell) (dunlin_lag_seconds_max{program!="agent"}) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks readings of cell {{ $labels.cell }} that are {{ $value | humanizeDuration }} old"
          description: >-
            The node dashboard shows which nodes are behind. A single node has a slow link or was away, and
            catches up by itself. If all nodes of a cell are behind, look at the broker, and at queues and
            disk of the gateway.
      - alert: DunlinGapNotClosing
        expr: max by (instance) (dunlin_oldest_gap_age_seconds{program!="agent"}) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A gap in a log at {{ $labels.instance }} has been open for {{ $value | humanizeDuration }}"
          description: >-
            Entries of a log are missing, and no node that is up has them. /v1/nodes shows the log under
            `missing`. Check that the node and the other gateways run. If the node's database is gone, the
            entries are lost.
      - alert: DunlinNodeSilent
        expr: >
          dunlin:node:silent_seconds > 1800
          unless on (node) dunlin:node:silent_seconds <= on (node) max by (node) (last_over_time(dunlin_node_silence_max_seconds[10m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.name $labels.node }} has been silent for {{ $value | humanizeDuration }}"
          description: >-
            A node without a schedule sends a message at least every five minutes. Check its power, link and
            certificate. It keeps its readings. If the device will not return, run `dunlin device revoke`.
      - alert: DunlinLosses
        expr: dunlin:node:lost_entries_an_hour > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ or $labels.name $labels.node }} lost {{ $value }} entries within an hour"
          description: >-
            The device reached its disk bound before any gateway had these entries. Repair its link or a
            gateway. You can also raise [storage] max_bytes, or choose with `overflow` what a full device
            drops.
      - alert: DunlinClockSkew
        expr: dunlin:node:clock_skew_seconds > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ or $labels.name $labels.node }} is {{ $value | humanizeDuration }} off"
          description: >-
            One of the two clocks is stale, or uses a wrong time server. Compare
            `timedatectl` on the node and the gateway. The times of the readings may be wrong by this much.

  - name: dunlin-nodes-storage
    rules:
      - alert: DunlinNodeDiskFilling
        expr: >
          dunlin:node:disk_free_bytes{role!="gateway"} < 64 * 1024 * 1024
          or (predict_linear(dunlin:node:disk_free_bytes{role!="gateway"}[6h], 3 * 86400) < 0
              and dunlin:node:disk_free_bytes offset 6h)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ or $labels.name $labels.node }} will be full soon"
          description: >-
            Less than 64 MiB is free, or the disk will be full within three days. [storage] max_bytes limits
            the log, so look for another program that fills the disk. A full disk stops new readings.
      - alert: DunlinNodeWearsFlash
        expr: dunlin:node:bytes_written_a_day{role!="gateway"} > 1e9
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.name $labels.node }} writes {{ $value | humanize }}B a day to its flash"
          description: >-
            More than 1 GB a day wear out 8 GB of flash with 1000 cycles within ten years, if the flash writes
            two bytes for each byte that it gets. A longer flush_interval on the node's tracks writes less.

  - name: dunlin-inputs
    rules:
      - alert: DunlinInputDown
        expr: dunlin_inputs_down > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reads nothing from {{ $labels.input }}"
          description: >-
            A sensor hangs, or fails at each attempt. Check the sensor, its cable and its driver. The log
            gives the input and the reason (input_hangs, input_failed). Other inputs continue.

      # Some streams are silent for days, such as that of a door. So each is compared with its own last week.
      - alert: DunlinStreamSilent
        expr: >
          dunlin:stream:silent_seconds > 3600
          and dunlin:stream:silent_seconds > 3 * max_over_time(dunlin:stream:silent_seconds[6d] offset 1d)
          and on (node) dunlin:node:silent_seconds < 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ or $labels.name $labels.node }} has had no reading of {{ $labels.stream }} for {{ $value | humanizeDuration }}"
          description: >-
            The device is up, and this stream was never silent for so long in the last week. Check the
            sensor, its cable and the log of the device (input_failed, input_hangs, readings_refused).

  - name: dunlin-trust
    rules:
      - alert: DunlinFork
        expr: increase(dunlin_forks_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} saw a log with two histories"
          description: >-
            Somebody copied or restored the node's database, or stole its key. /v1/nodes names the log
            (`forked`), and the quarantine has the losing branch. If nobody copied or restored the database,
            run `dunlin device revoke` and enrol the device again.
      - alert: DunlinClone
        expr: increase(dunlin_clones_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports two machines with one key"
          description: >-
            Somebody copied an image together with its data_dir. /v1/nodes names the node (`cloned`). Stop one
            of the two machines, delete its data_dir and enrol it as a new device.
      - alert: DunlinQuarantineGrowing
        expr: dunlin_quarantine_items - min_over_time(dunlin_quarantine_items[6h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refused {{ $value }} segments within six hours and keeps them"
          description: >-
            Run `dunlin node quarantine list` on the gateway to see senders and reasons. Release segments that are
            valid by now, for example of a member that was unknown before, and discard the others. Revoke
            nodes that send forged segments.
      - alert: DunlinCertificateExpiring
        expr: >
          dunlin:node:certificate_left_seconds < 21 * 86400
          and on (node) dunlin:node:silent_seconds < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ or $labels.name $labels.node }} expires in {{ $value | humanizeDuration }}"
          description: >-
            The node renews it through the fleet's server, and `dunlin status` says why that fails.
            Without a server, renew its bundle. The broker refuses an expired certificate.
            For a microcontroller, run `dunlin device renew NAME.credentials` and write the file to it.
