# Prometheus alerts for Lethe. The metric names have the default prefix (metrics.prefix).
#
#   critical  requests fail: act now
#   warning   the cluster serves: act during the day
#
# While LetheNodeDown fires, other alerts that this node would cause are suppressed. If one Prometheus watches several
# clusters, give the targets of each cluster a different label `cluster`.
# runbook_url is the alert's section of docs/reference/alerts.md, which the Debian package installs.
# Tests: tests/system/prometheus, run by `make alerts-check`.
groups:
  - name: lethe_availability
    rules:
      - alert: LetheNoLeader
        expr: >
          min by (job, cluster) (lethe_slots_without_leader) > 0
          or count by (job, cluster) (up{job="lethe"} == 0) > 0.5 * count by (job, cluster) (up{job="lethe"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Slots have no leader: their channels refuse writes"
          description: "Writes and linearizable reads fail with 503. A majority of the replicas of these slots is down or unreachable."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethenoleader
      - alert: LetheRequestsFail
        expr: >
          sum by (job, cluster, instance) (rate(lethe_http_requests_total{code="5xx",route!="readyz"}[1m]))
          > 0.05 * sum by (job, cluster, instance) (rate(lethe_http_requests_total{route!="readyz"}[1m]))
          unless on (job, cluster) lethe_slots_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "More than 5 % of the requests to {{ $labels.instance }} fail"
          description: "lethe_http_errors_total has the error codes."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#letherequestsfail
      - alert: LetheNodeDown
        expr: up{job="lethe"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "Prometheus could not reach this node for a minute. Its slots remain available while a majority of their replicas is up."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethenodedown
      - alert: LetheNodeDegraded
        expr: lethe_alarms{kind="degraded"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} is degraded
            {{- $node := printf "{job=%q,instance=%q}" $labels.job $labels.instance }}
            {{- $others := "" }}
            {{- range query (print "lethe_degraded_others_seconds" $node) }}{{ $others = humanizeDuration .Value }}{{ end }}
            {{- range query (print "lethe_degraded_seconds" $node " > 0") }}:
            {{ if eq .Labels.cause "cut_link" }}it does not reach a node that others reach
            {{- else if eq .Labels.cause "hung_disk" }}its disk hangs
            {{- else if eq .Labels.cause "slow_link" }}pings to one node take {{ humanizeDuration .Value }}, {{ $others }} by way of another
            {{- else }}{{ .Labels.cause }} take {{ humanizeDuration .Value }}, {{ $others }} on the others{{ end }}
            {{- end }}
          description: "Other nodes have taken over its leaderships where they can. 'lethectl status' has the details."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethenodedegraded
      - alert: LetheNodeRestarts
        expr: changes(process_start_time_seconds{job="lethe"}[15m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} started {{ $value }} times in 15 minutes"
          description: "The process exits and is restarted. Its log shows why it exited."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethenoderestarts
      - alert: LetheQuorumAtRisk
        expr: >
          lethe_slots_at_risk > 0
          unless on (job, cluster) up{job="lethe"} == 0
          unless on (job, cluster) lethe_alarms{kind="degraded"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} slots led by {{ $labels.instance }} would lose their majority if one more node fails"
          description: "All nodes are up, but some do not reach each other."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethequorumatrisk
      - alert: LetheZoneAtRisk
        expr: max by (job, cluster) (lethe_alarms{kind="zone_at_risk"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The loss of one zone would stop slots"
          description: "Their replicas have not moved to other zones yet. 'lethectl alarm list' says why."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethezoneatrisk
      - alert: LetheNodesMissing
        expr: max by (job, cluster) (lethe_alarms{kind="missing_nodes"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Slots have fewer copies than configured"
          description: "Nodes of cluster.members have not joined the cluster. 'lethectl alarm list' names them."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethenodesmissing
      - alert: LetheLeadersUnstable
        expr: >
          increase(lethe_leader_changes_total[15m]) > 4 * lethe_slots
          or (increase(lethe_leader_changes_total[5m]) > 10
          and increase(lethe_leader_changes_total[5m] offset 5m) > 10
          and increase(lethe_leader_changes_total[5m] offset 10m) > 10)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Leaders change frequently, as seen by {{ $labels.instance }}"
          description: "{{ $value | printf \"%.0f\" }} recent changes. Possible causes are slow disks, packet loss and an overloaded CPU."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#letheleadersunstable

  - name: lethe_replicas
    rules:
      - alert: LetheReplicaLagging
        expr: >
          lethe_replica_lag_count > 0
          unless on (job, cluster) up{job="lethe"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas lag behind their leader {{ $labels.instance }}"
          description: "For ten minutes, replicas have lacked more than cluster.replica_lag_threshold entries. 'lethectl replica list --lagging' lists them."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethereplicalagging
      - alert: LetheCatchupFails
        expr: increase(lethe_catchup_failed_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "Replicas fail to catch up from {{ $labels.instance }}"
          description: "{{ $value | printf \"%.0f\" }} failures in 15 minutes. The replica stays out of date and does not serve reads."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethecatchupfails
      - alert: LetheFullSyncsRepeat
        expr: >
          increase(lethe_replica_full_sync_total[1h]) > 2 * lethe_slots
          or (increase(lethe_replica_full_sync_total[20m]) > 5
          and increase(lethe_replica_full_sync_total[20m] offset 20m) > 5
          and increase(lethe_replica_full_sync_total[20m] offset 40m) > 5)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} receives full copies repeatedly"
          description: "{{ $value | printf \"%.0f\" }} recent full copies. A new node needs only one per slot."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethefullsyncsrepeat
      - alert: LetheReplicasUndecided
        expr: lethe_slots_undecided > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} slots refuse writes, because their replicas differ without a majority"
          description: "An operator must decide which replica is right."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethereplicasundecided
      - alert: LetheReplicaDiverged
        expr: >
          lethe_alarms{kind="diverged"} > 0
          unless on (job, instance) lethe_slots_undecided > 0
        labels: {severity: warning}
        annotations:
          summary: "A replica on {{ $labels.instance }} differed from the others"
          description: "It does not serve, and is replaced by a copy of the others. This alert ends when the alarm is cleared."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethereplicadiverged
      - alert: LetheReplicasUnchecked
        expr: >
          lethe_replicas_compared{result="unchecked"} > 0
          unless on (job, cluster) up{job="lethe"} == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas could not be compared with those on {{ $labels.instance }} for an hour"
          description: "They lag or do not answer. Differences would not be detected."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethereplicasunchecked
      - alert: LetheReplicaForgot
        expr: lethe_slots_amnesia > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost acknowledged data of {{ $value }} slots"
          description: "It does not vote in these slots until it has received the data from the other nodes."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethereplicaforgot

  - name: lethe_deletes
    rules:
      - alert: LetheDeletesPending
        expr: >
          lethe_deletes_pending_oldest_seconds > 3600
          unless on (job, cluster) up{job="lethe"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.replica }} has not applied a delete for {{ $value | humanizeDuration }}"
          description: "The deleted messages are still stored on that node."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethedeletespending
      - alert: LetheTooManyDeleteRecords
        # Every expiry writes a record, so no number is too high by itself. The node knows whether records are overdue.
        expr: >
          sum without (slot) (lethe_message_delete_records_count) > 100000
          and on (job, cluster, instance) lethe_background_overdue_seconds{work="delete_log"} > 0
          unless on (job, cluster) up{job="lethe"} == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | printf \"%.0f\" }} delete records, and cannot remove the old ones"
          description: "Records are older than delete_log.retention_days. 'lethectl status' shows the slot, and what blocks their removal."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethetoomanydeleterecords

  - name: lethe_storage
    rules:
      - alert: LetheDiskFull
        expr: sum by (job, cluster) (lethe_slots_full) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disks are full: {{ $value }} slots refuse new messages with 507"
          description: "Reads and deletes continue. New messages are accepted again when there is enough free space."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethediskfull
      - alert: LetheDiskNearlyFull
        expr: >
          (lethe_disk_free_bytes < 2 * lethe_disk_soft_free_bytes or lethe_disk_free_bytes < 0.1 * lethe_disk_total_bytes)
          unless on (job, cluster) lethe_slots_full > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize1024 }}B are free on the disk of {{ $labels.instance }}"
          description: "New messages are refused when the disks of a majority have less than storage.soft_free_bytes."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethedisknearlyfull
      - alert: LetheDiskFillsUp
        expr: >
          predict_linear(lethe_disk_free_bytes[6h], 24 * 3600) < lethe_disk_soft_free_bytes
          and lethe_disk_free_bytes < 0.4 * lethe_disk_total_bytes
          and lethe_disk_free_bytes >= 0.1 * lethe_disk_total_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          description: "This is a projection from the last six hours."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethediskfillsup
      - alert: LetheFsyncSlow
        expr: >
          histogram_quantile(0.99, sum by (instance, le) (rate(lethe_fsync_seconds_bucket[5m]))) > 0.25
          unless on (instance) lethe_alarms{kind="degraded"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Disk writes on {{ $labels.instance }} are slow: the 99th percentile is {{ $value | humanizeDuration }}"
          description: "Client writes wait for the disks of a majority. The node is not degraded, so the other nodes are not much faster, or it writes much."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethefsyncslow
      - alert: LetheWritesStall
        expr: >
          lethe_rocksdb_writes_stopped > 0
          or lethe_rocksdb_delayed_write_bytes_per_second > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "RocksDB slows down or stops writes on {{ $labels.instance }}"
          description: "Compaction is slower than the incoming writes."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethewritesstall
      - alert: LetheLogTooLarge
        # A busy log stays at its limit. It grows beyond that while a replica receives a copy.
        expr: lethe_raft_log_size_bytes > on (job, cluster, instance) group_left 2 * lethe_raft_log_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The Raft log of slot {{ $labels.slot }} on {{ $labels.instance }} has {{ $value | humanize1024 }}B"
          description: "That is over twice cluster.raft_log_retention.max_bytes. A replica receives a copy of the slot, or compaction is blocked."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethelogtoolarge
      - alert: LetheDataDamaged
        expr: lethe_alarms{kind="corrupt"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damaged data on its disk"
          description: "It is repaired from other replicas, if they have it. This alert ends when the alarm is cleared."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethedatadamaged
      - alert: LetheBackupOld
        expr: time() - max by (job, cluster) (lethe_last_backup_timestamp_seconds) > 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ if gt $value 1e9 }}The cluster has never been backed up{{ else }}The last complete backup ended {{ $value | humanizeDuration }} ago{{ end }}"
          description: "A restore would lose all later messages, and undo all later deletes."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethebackupold
      - alert: LetheFullBackupOld
        expr: time() - max by (job, cluster) (lethe_last_full_backup_timestamp_seconds) > 25 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ if gt $value 1e9 }}The cluster has never had a full backup{{ else }}The last full backup ended {{ $value | humanizeDuration }} ago{{ end }}"
          description: "Every restore depends on a full backup. Until there is a new one, differential backups grow, and old backups keep deleted messages."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethefullbackupold
      - alert: LetheBackupScheduleDead
        expr: time() - max by (job, cluster) (lethe_backup_schedule_timestamp_seconds != 0) > 15 * 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The schedule has saved no backup for {{ $value | humanizeDuration }}"
          description: "No erasure gets a certificate. Run or repair 'backup save', or else run 'lethectl backup end-schedule'."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethebackupscheduledead
      - alert: LetheOldDataRemains
        expr: max by (job, cluster) (lethe_old_data_remains) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The old data of a restore is not erased yet"
          description: "No erasure gets a certificate. Run 'restore --erase-old'."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#letheolddataremains
      - alert: LetheSnapshotOld
        expr: time() - lethe_rocksdb_oldest_snapshot_timestamp_seconds > 7200
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A snapshot on {{ $labels.instance }} has been open for more than two hours"
          description: "Deleted data stays on the disk until it is closed."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethesnapshotold
      - alert: LetheWorkOverdue
        expr: max without (blocked_by) (lethe_background_overdue_seconds) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Background work ({{ $labels.work }}) on {{ $labels.instance }} is {{ $value | humanizeDuration }} late"
          description: "lethectl status shows the slot, and what blocks the work."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#letheworkoverdue

  - name: lethe_machine
    rules:
      - alert: LetheOtherCluster
        expr: lethe_alarms{kind="other_cluster"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has the data of another cluster than the nodes that call it"
          description: "It refuses writes. It may have started without its volume."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#letheothercluster
      - alert: LetheOldNodes
        expr: lethe_alarms{kind="cluster_replaced"} > 0
        labels: {severity: critical}
        annotations:
          summary: "A restore has made two clusters, and {{ $labels.instance }} has stopped for the other one"
          description: "Each may have writes and deletes that the other lacks, so erase nothing. 'lethectl alarm list' says how to keep either."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#letheoldnodes
      - alert: LetheNodeReplaced
        expr: lethe_alarms{kind="node_replaced"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost its data directory, and has replaced itself"
          description: "The old volume may still have messages that were deleted since."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethenodereplaced
      - alert: LetheClockWrong
        expr: lethe_alarms{kind="clock_wrong"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from those of the other nodes"
          description: "The node uses the time of the others."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#letheclockwrong
      - alert: LetheWaitsForClocks
        expr: lethe_alarms{kind="clock_unconfirmed"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} finds no majority of clocks, and deletes nothing by age"
          description: "'lethectl alarm list' says why, and what to do."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethewaitsforclocks
      - alert: LetheDeletesLag
        # It must fire early in the hour in which wrong clocks do little harm.
        expr: lethe_alarms{kind="clock_jumped"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The time has jumped on {{ $labels.instance }}, so expired messages are deleted late"
          description: "Check the clocks. If they are right, this ends by itself."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethedeleteslag
      - alert: LetheStaleCredentials
        expr: lethe_alarms{kind="stale_credentials"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its changed tokens or certificates"
          description: "The old ones stay in use, also those that were revoked. The node would not start again."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethestalecredentials
      - alert: LetheCertificateEnds
        expr: lethe_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After that, clients or the other nodes refuse connections."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethecertificateends
      - alert: LetheFewDescriptorsLeft
        expr: process_open_fds{job="lethe"} > 0.85 * process_max_fds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} open file descriptors, close to the limit"
          description: "At the limit it cannot accept connections or open files."
          runbook_url: file:///usr/share/doc/lethe/docs/reference/alerts.md#lethefewdescriptorsleft
