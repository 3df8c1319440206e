# Alerts for a cluster. Scrape /metrics on the data port of every node (on the meta port of nodes without the data role), with the
# scrape job named pegasus. A test fails when a rule names a metric that no node has.
groups:
  - name: pegasus
    rules:
      # The first three alerts cover every finding of pegasus status, and one cause fires once. The metric is
      # absent while the control plane elects a leader, which must not restart the wait.
      - alert: PegasusOutage
        expr: max by (code, subject) (last_over_time(pegasus_finding{severity="critical"}[1m]))
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "clients are affected: {{ $labels.subject }} has the finding {{ $labels.code }}"
          action: "pegasus status names the cause and its remedy"

      - alert: PegasusFinding
        expr: >-
          max by (code, subject) (last_over_time(pegasus_finding{severity!~"critical|notice", caused_by=""}[3m]))
          unless on (code, subject) last_over_time(pegasus_finding{severity="critical"}[1m])
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ or $labels.subject \"the cluster\" }} has the finding {{ $labels.code }}"
          action: "pegasus status names the cause and its remedy"

      - alert: PegasusNotice
        expr: max by (code, subject) (last_over_time(pegasus_finding{severity="notice", caused_by=""}[3m]))
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.subject }} has the finding {{ $labels.code }}"
          action: "pegasus link status explains it"

      - alert: PegasusFindingsUnknown
        expr: absent(pegasus_findings_age_seconds < 600)
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "no node reports current findings"
          action: "pegasus status; scrape every member of the control plane at least every 5 minutes"

      - alert: PegasusNodeDown
        expr: up{job="pegasus"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "node {{ $labels.instance }} does not answer"
          action: "pegasus node ls; its partitions have other leaders by now, its replicas are made anew after meta.repair_delay"

      - alert: PegasusNodeNotJoined
        expr: pegasus_node_joined == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "the control plane has not admitted node {{ $labels.instance }}"
          action: "look into its log: wrong cluster, a node id that is taken, or no control plane to be found"

      - alert: PegasusReplicaQuarantined
        expr: pegasus_quarantined_replicas > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are not running"
          action: "pegasus partition ls --down names them and the reason; they are made anew from others"

      # The second part is for damage found at a start, where another scraper has got the counter's 0.
      - alert: PegasusDiskDamage
        expr: increase(pegasus_disk_damage_total[1h]) > 0 or (pegasus_disk_damage_total > 0 and ignoring (dir) time() - process_start_time_seconds < 3600)
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has found damage on the disk of {{ $labels.dir }}"
          action: "pegasus events names the file, and pegasus cluster health what is not repaired; check the disk, and replace it if this recurs"

      - alert: PegasusGroupsWithoutLeader
        expr: pegasus_raft_groups_without_leader > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} raft groups on {{ $labels.instance }} have no leader"
          action: "pegasus partition ls --down: is a majority of their nodes alive?"

      - alert: PegasusUnderReplicated
        expr: max by (table) (pegasus_under_replicated_partitions) > 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions of table {{ $labels.table }} lack replicas: another failure may make them unavailable"
          action: "pegasus cluster health and pegasus node ls; restart the node, or add one. Keep `for` above meta.repair_delay"

      - alert: PegasusWouldNotSurvive
        # For racks only after a change, because many clusters have too few of them. The metric is absent
        # while the control plane elects a leader, which must not restart the ten minutes.
        expr: >-
          min by (table, of) (last_over_time(pegasus_survives_loss[3m])) == 0 and on (table, of)
          (last_over_time(pegasus_survives_loss{of="site"}[3m]) or max_over_time(pegasus_survives_loss[7d]) == 1)
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "table {{ $labels.table }} may not survive the loss of one {{ $labels.of }}"
          action: "pegasus cluster health says why; see docs/guides/three-sites.md"

      - alert: PegasusScheduleLate
        expr: max by (schedule) (pegasus_schedule_good_age_seconds{kind="backup"}) > 26 * 3600
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "schedule {{ $labels.schedule }} has had no successful backup for {{ $value | humanizeDuration }}"
          action: "pegasus backup schedule ls and pegasus job ls say why; set the limit to the longest pause of your schedules and some hours"

      - alert: PegasusRecoveryPointMissed
        expr: max by (table) (pegasus_recovery_point_age_seconds > pegasus_recovery_point_objective_seconds)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "the newest copy of table {{ $labels.table }} is {{ $value | humanizeDuration }} old, more than its recovery point objective"
          action: "pegasus cluster protection names the cause and the command that cures it"

      - alert: PegasusBackgroundWorkSlow
        expr: rate(pegasus_background_floor_seconds_total[1h]) > 0.9
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "clients leave {{ $labels.instance }} no room: its backups, restores or loads run at the lowest speed, 17 hours or more per TB"
          action: "pegasus job ls names the job, unless replicas are being copied; add capacity, or set fixed limits: docs/reference/backups.md, Pacing"

      - alert: PegasusArchiveNotMerged
        expr: increase(pegasus_archive_merge_failures_total[30m]) > 0
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot merge the small files of a log archive, so they pile up"
          action: "pegasus backup status shows the last error; restores still work"

      - alert: PegasusRehearsalLate
        expr: max by (table) (pegasus_last_proven_restore_seconds) > 8 * 24 * 3600 or max by (schedule) (pegasus_schedule_good_age_seconds{kind="rehearsal"}) > 8 * 24 * 3600
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "no restore test has passed for {{ $value | humanizeDuration }}: {{ with $labels.table }}table {{ . }}{{ else }}schedule {{ $labels.schedule }}{{ end }}"
          action: "pegasus job ls says why a rehearsal failed; set the limit to the longest pause of your rehearsals, and a day"

      - alert: PegasusDiskFull
        expr: pegasus_disk_full == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses writes, its disk is nearly full"
          action: "free space or add nodes; writes are taken again by themselves"

      - alert: PegasusDiskSlow
        expr: pegasus_disk_slow == 1
        labels: {severity: page}
        annotations:
          summary: "a disk of {{ $labels.instance }} took longer than storage.slow_sync to write"
          action: "its leaderships have moved to others; look at the disk, drain the node if it stays so"

      - alert: PegasusDiskFillsUp
        expr: pegasus_disk_available_bytes / pegasus_disk_capacity_bytes < 0.2
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "less than a fifth of {{ $labels.dir }} on {{ $labels.instance }} is free"
          action: "add nodes before it is full: compactions and snapshots need room"

      - alert: PegasusSlowLog
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(pegasus_log_batch_seconds_bucket{synced="yes"}[5m]))) > 0.1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the p99 of disk syncs is {{ $value }} s on {{ $labels.instance }}"
          action: "every write waits for it: pegasus doctor measures the disk"

      - alert: PegasusReplicasLagBehind
        expr: pegasus_raft_lagging_members > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} members lag behind groups led by {{ $labels.instance }}"
          action: "pegasus partition ls --slow"

      - alert: PegasusPeerUnreachable
        expr: pegasus_peer_connected == 0 and increase(pegasus_peer_failed_dials_total[5m]) > 3
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot reach node {{ $labels.node }}"
          action: "a node that is down, a network that is cut, or certificates that do not match"

      - alert: PegasusRequestErrors
        expr: sum by (table) (rate(pegasus_request_errors_total[5m])) > 0.01 * sum by (table) (rate(pegasus_request_duration_seconds_count[5m]))
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "more than 1 % of the requests on table {{ $labels.table }} fail"
          action: "overload or missing leaders: pegasus partition ls --down, and the nodes' logs"

      - alert: PegasusThrottled
        expr: sum by (table) (rate(pegasus_throttled_requests_total{verdict="rejected"}[5m])) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "table {{ $labels.table }} rejects {{ $value }} requests per second by its throttle"
          action: "pegasus table env get {{ $labels.table }}"

      - alert: PegasusLinkStopped
        expr: sum by (side, name, table, state) (pegasus_link_state{name!~"archive/.*", state!~"running|paused|waiting|starting|seeding|loading|backfilling|catching-up"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.name }} ({{ $labels.side }}) are {{ $labels.state }}"
          action: "pegasus link status; docs/reference/links.md says what to do in each state"

      - alert: PegasusLinkDiffers
        expr: max by (link) (pegasus_link_verify_different_keys) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} keys differ between the tables of link {{ $labels.link }}"
          action: "pegasus link verify names them and mends them with --repair; the alert ends with the next comparison in the background"

      - alert: PegasusLinkNotVerified
        expr: pegasus_link_verify_age_seconds > 3 * pegasus_link_verify_every_seconds
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "the tables of link {{ $labels.link }} have not been verified for {{ $value | humanizeDuration }}"
          action: "pegasus link status: only a link that runs is compared; pegasus job ls says why a comparison failed, or how far it is"

      - alert: PegasusLinkFenced
        expr: max by (link) (pegasus_link_role_seconds) < 0
        for: 10s
        labels: {severity: page}
        annotations:
          summary: "clients' writes to the table of link {{ $labels.link }} are refused: its fence is strict, and the other cluster does not answer"
          action: "pegasus link status {{ $labels.link }}"

      - alert: PegasusNotOneWriter
        expr: max by (link, code) (pegasus_link_finding{code=~"two-writers|no-writer"}) == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "the table of link {{ $labels.link }} has the finding {{ $labels.code }}"
          action: "pegasus link status {{ $labels.link }}"

      - alert: PegasusLinkNeedsAttention
        expr: max by (link, code) (pegasus_link_finding{code=~"had-two-writers|unreconciled|witness-missing|clock-ahead|switchover|failing-over|failed-over"}) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "link {{ $labels.link }} has the finding {{ $labels.code }}"
          action: "pegasus link status {{ $labels.link }}"

      - alert: PegasusFailoverRefused
        expr: max by (link) (pegasus_link_automatic_failover{state="refused"}) == 1
        labels: {severity: page}
        annotations:
          summary: "the writer of link {{ $labels.link }} is lost, and no failover is automatic"
          action: "pegasus site status says why; pegasus site failover --dry-run shows the loss"

      - alert: PegasusFailoverNotAutomatic
        expr: max by (link) (pegasus_link_automatic_failover{state=~"not-ready|failing-over|failed-over"}) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "link {{ $labels.link }} has a witness, but the loss of a site would stop its writes"
          action: "pegasus site status"

      - alert: PegasusPairOutOfStep
        expr: min by (pair) (pegasus_pair_in_step) == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "a site of pair {{ $labels.pair }} may lack tables, grants, revocations, schedules or feeds"
          action: "pegasus site status"

      - alert: PegasusPairUnprotected
        expr: max by (pair) (pegasus_pair_unprotected_tables) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "a failover of pair {{ $labels.pair }} would leave tables out"
          action: "pegasus site status names them; the initial sync of a large table takes hours"

      - alert: PegasusLinkBehind
        expr: max by (side, name, table) (pegasus_link_lag_seconds{name!~"archive/.*"}) > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.name }} ({{ $labels.side }}) is {{ $value }} s behind"
          action: "pegasus link status names the partition; a source gives its log up after retain_time of the link"

      - alert: PegasusArchiveBehind
        expr: max by (name, table) (pegasus_link_lag_seconds{name=~"archive/.*"}) > 60
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the log archive of table {{ $labels.table }} is {{ $value }} s behind: that is the RPO if the datacentre is lost"
          action: "pegasus backup status says why; past --retain-time moments are lost until the next backup"

      - alert: PegasusCutsMissing
        expr: pegasus_cut_age_seconds > 60 + 2 * pegasus_cut_interval_seconds
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "table {{ $labels.table }} has had no consistent cut for {{ $value }} s"
          action: "restores with --at, and links of mode consistent, reach up to the newest cut only: the log of the control plane's leader says what fails the cuts"

      - alert: PegasusLinkPaused
        expr: sum by (side, name, table) (pegasus_link_state{state="paused"}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.name }} ({{ $labels.side }}) has been paused for an hour"
          action: "pegasus link status says by whom and why; pegasus link resume"

      - alert: PegasusLinkConflicts
        expr: sum by (name, table) (rate(pegasus_link_conflicts_total[10m])) > 10
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} writes per second of {{ $labels.name }} lose last-write-wins conflicts with another cluster"
          action: "let each side write rows of its own where that matters"

  - name: pegasus-security
    rules:
      - alert: PegasusCertificateExpiresSoon
        expr: pegasus_certificate_expiry_seconds < 30 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.key }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: "replace the file; the node reloads it: docs/security.md, Rotate credentials"

      - alert: PegasusCertificateExpires
        expr: pegasus_certificate_expiry_seconds < 3 * 86400
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.key }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}; then nodes and clients cannot connect"
          action: "replace the file; the node reloads it: docs/security.md, Rotate credentials"

      - alert: PegasusGrantsStale
        expr: pegasus_access_policy_age_seconds > 60 and on (instance) pegasus_security_mode{mode="enforce"}
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the control plane, so it still accepts tokens and grants that were revoked since"
          action: "pegasus cluster health; restore the node's connection, or stop it"

      - alert: PegasusLinkCredentialsRefused
        expr: pegasus_link_credentials_refused > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "cluster {{ $labels.cluster }} refuses this one: resyncs and switchovers fail, and after a failover both could accept writes"
          action: "pegasus link status says why; docs/security.md, Link secured clusters"

      - alert: PegasusRequestsDenied
        expr: sum by (instance) (rate(pegasus_access_denials_total{result="denied"}[10m])) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value }} requests per second"
          action: "the node's audit log names the callers"

      - alert: PegasusConnectionsNearLimit
        expr: pegasus_connections > 0.9 * pegasus_connection_limit
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "the {{ $labels.listener }} listener of {{ $labels.instance }} refuses new clients, or soon will"
          action: "look for a client that leaks connections; at the limit, pegasus cluster health names its host"

      - alert: PegasusLogLinesLost
        expr: increase(pegasus_log_lines_dropped_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} drops log lines"
          action: "check what reads its standard error: journald, or the container runtime"

      - alert: PegasusAuditLinesLost
        expr: increase(pegasus_audit_dropped_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          action: "check security.audit_file and its disk; the node's log has the error"
