# Prometheus alert rules for a Catga cluster. See docs/observability.md.
groups:
  - name: catga
    rules:
      # The nodes report the metrics that the other rules need, so those rules cannot fire while all nodes are down.
      - alert: CatgaNoNodes
        expr: absent(catga_members{state="up"} > 0)
        for: 2m
        annotations:
          summary: "No node of the Catga cluster is reporting as up."
          description: "All nodes or NATS are down, or Prometheus cannot scrape the oldest node. Run catga status."
      - alert: CatgaCrashLoop
        expr: max by (node) (catga_member_crashes) >= 3
        annotations:
          summary: "{{ $labels.node }} has been lost at least {{ $value }} times in a row."
          description: "Check its log for a panic, and its supervisor for kills, as by the OOM killer."
      - alert: CatgaNodeStarved
        expr: max by (node) (max_over_time(catga_member_starved_seconds[2m])) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.node }} keeps being paused or starved of CPU."
          description: "Check its CPU limit and throttling, or lower the Concurrency of its handlers."
      - alert: CatgaNodeUnreachable
        expr: max by (node) (max_over_time(catga_member_unreachable_peers[1m])) > 0
        for: 2m
        annotations:
          summary: "{{ $labels.node }} cannot reach some nodes that are running."
          description: "Repair the routes between the NATS servers, and stop no server until then. Run catga status."
      - alert: CatgaLeaderFailing
        expr: max by (election) (catga_leader_failing) > 0
        for: 5m
        annotations:
          summary: "The leader function of {{ $labels.election }} keeps failing."
          description: "Run catga status to see the latest error."
      - alert: CatgaBehind
        expr: max by (kind) (catga_queue_oldest_seconds) > 300
        for: 1m
        annotations:
          summary: "{{ $labels.kind }} has a backlog: its oldest message has waited for {{ $value | humanizeDuration }}."
          description: "Run catga doctor for the cause and its remedy. More nodes help only if all handler slots are busy."
      - alert: CatgaMailboxBehind
        expr: max by (node) (catga_mailbox_oldest_seconds > 300 or catga_mailbox_oldest_seconds and catga_mailbox_waiting >= 10000)
        for: 1m
        annotations:
          summary: "The mailbox of {{ $labels.node }} is behind: its oldest message has waited for {{ $value | humanizeDuration }}."
          description: "Start the node, or run catga nodes {{ $labels.node }} to see why its handlers are slow."
      - alert: CatgaSpreadUnhealthy
        expr: max by (spread) (catga_spread_failing + catga_spread_blocked + catga_spread_lists_differ) > 0
        for: 5m
        annotations:
          summary: "Tasks of {{ $labels.spread }} keep failing, cannot start, or are not listed on every node."
          description: "Run catga doctor for the cause and its remedy."
      - alert: CatgaNoHandler
        expr: max by (kind) (catga_queue_waiting) > 0 and max by (kind) (catga_queue_handlers) == 0
        for: 1m
        annotations:
          summary: "{{ $labels.kind }} has a backlog, but no node handles it."
          description: "Start a node that handles this kind."
      - alert: CatgaKindFailing
        expr: max by (kind) (catga_queue_failing_seconds{scope="kind"}) > 120
        annotations:
          summary: "Most attempts of {{ $labels.kind }} have been failing for {{ $value | humanizeDuration }}."
          description: "Run catga status to see the latest error."
      # The default retry policy has produced a dead letter by then.
      - alert: CatgaMessageFailing
        expr: max by (kind) (catga_queue_failing_seconds{scope="message"}) > 600
        annotations:
          summary: "A message of {{ $labels.kind }} has been failing for {{ $value | humanizeDuration }}."
          description: "Run catga doctor to see the message, its latest error, and how to run or drop it."
      - alert: CatgaJobsFailing
        expr: max by (kind) (catga_jobs_incident_seconds{problem="jobs_failing"}) unless on (kind) catga_queue_failing_seconds{scope="kind"}
        for: 1m
        annotations:
          summary: "Nearly all jobs of {{ $labels.kind }} fail, are undone, are rejected or time out."
          description: "Run catga status to see the latest error and a job that has it."
      - alert: CatgaUndoFailing
        expr: max by (kind) (catga_jobs_incident_seconds{problem="undo_failing"}) > 120
        annotations:
          summary: "An undo of {{ $labels.kind }} has been failing for {{ $value | humanizeDuration }}."
          description: "Run catga doctor to see the job, its latest error, and how to retry the undo or give up on it."
      - alert: CatgaStepFailing
        expr: max by (kind) (catga_jobs_incident_seconds{problem="step_failing"}) > 600
        annotations:
          summary: "A step of {{ $labels.kind }} has been failing for {{ $value | humanizeDuration }}."
          description: "Run catga status to see the job, the step and its latest error."
      - alert: CatgaSignalsMissed
        expr: sum by (kind) (increase(catga_jobs_missed_signals_total[15m])) > 0
        annotations:
          summary: "Jobs of {{ $labels.kind }} have ended with signals that they never received."
          description: "Run catga status, or search the logs for 'without receiving signals', to see a job and the name of its signal."
      - alert: CatgaSignalsUnread
        expr: max by (kind) (catga_jobs_incident_seconds{problem="signals_unread"}) > 120
        annotations:
          summary: "Waiting jobs of {{ $labels.kind }} hold a signal that has the wrong name or type."
          description: "Run catga status to see the signal, and correct the sender before the jobs time out."
      - alert: CatgaJobsUnhandled
        expr: max by (kind) (catga_jobs_incident_seconds{problem="jobs_unhandled"}) > 120
        annotations:
          summary: "No node runs {{ $labels.kind }} as jobs."
          description: "Register its handler with jobs.Handle instead of cluster.Handle."
      - alert: CatgaDeadLetters
        expr: max by (kind) (catga_dead_letters) > (max by (kind) (catga_dead_letters offset 15m) or 0 * max by (kind) (catga_dead_letters))
        annotations:
          summary: "{{ $labels.kind }} has new dead letters."
          description: "Run catga dead ls to see the errors. After fixing the cause, run catga dead replay."
      - alert: CatgaNoNATS
        expr: catga_nats_connected == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot reach NATS."
          description: "Run catga doctor to check NATS."
      # At 1, the stream removes events that the group has not handled.
      - alert: CatgaGroupAtRisk
        expr: max by (group, kind) (catga_group_retention_used_ratio) >= 0.5
        annotations:
          summary: "{{ $labels.kind }} is at risk of losing events: its oldest has used {{ $value | humanizePercentage }} of the retention."
          description: "Run catga doctor to see why the group lags. To gain time, raise the retention with catga streams set events."
      - alert: CatgaGroupLostEvents
        expr: max by (group, kind) (catga_group_lost_events) - (max by (group, kind) (catga_group_lost_events offset 15m) or 0 * max by (group, kind) (catga_group_lost_events)) > 0
        annotations:
          summary: "{{ $labels.kind }} has lost up to {{ $value }} events to retention."
          description: "Run catga groups. Publish the events again, or rebuild the group's data from another source."
      - alert: CatgaGroupUnreadable
        expr: max by (group, kind) (catga_group_readable) == 0
        for: 5m
        annotations:
          summary: "The lag of {{ $labels.kind }} is unknown, so CatgaGroupAtRisk cannot fire for it."
          description: "Run catga status to see the error."
      - alert: CatgaLaneFull
        expr: max by (kind) (catga_lanes_full) > 0
        for: 5m
        annotations:
          summary: "A lane of {{ $labels.kind }} has reached its MaxBacklog and rejects sends."
          description: "Run catga limits {{ $labels.kind }} to see the lane and the limit that holds it back."
      # The delay outlasts a rolling update that introduces the limits.
      - alert: CatgaLimitsBypassed
        expr: max by (kind) (catga_queue_unlimited_handlers) > 0
        for: 15m
        annotations:
          summary: "Some nodes handle {{ $labels.kind }} without its RateLimit and PerLane."
          description: "Run catga status to see the nodes, and give all of them the same options."
      - alert: CatgaLongPause
        expr: max by (kind) (catga_queue_paused_seconds) > 3600
        annotations:
          summary: "{{ $labels.kind }} has been paused in the whole cluster for {{ $value | humanizeDuration }}."
          description: "If the pause was forgotten, run catga resume {{ $labels.kind }} --persistent."
      - alert: CatgaPauseIgnored
        expr: max by (kind) (catga_queue_unconfirmed_handlers) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.kind }} may be running despite its persistent pause."
          description: "Run catga status to see the nodes. Upgrade them, or run catga pause {{ $labels.kind }}."
      # A silent server is reported after 10 s. The delay outlasts a quick restart.
      - alert: CatgaServerDown
        expr: max by (server) (catga_server_state{state="down"}) > 0
        for: 30s
        annotations:
          summary: "The NATS server {{ $labels.server }} is down."
          description: "Start it before another server fails. If it is lost, replace it and run catga remove {{ $labels.server }}."
      - alert: CatgaServerBehind
        expr: max by (server) (catga_server_state{state=~"lagging|stalled"}) > 0
        for: 30s
        annotations:
          summary: "The NATS server {{ $labels.server }} is lagging or full."
          description: "Run catga doctor, and check the server's storage. Stop no other server until it has caught up."
      # One failed server affects every stream, so this rule counts them.
      - alert: CatgaStreamsDegraded
        expr: count(max by (stream) (catga_stream_replicas - catga_stream_current_replicas) > 0)
        for: 30s
        annotations:
          summary: "{{ $value }} streams have too few current replicas."
          description: "Run catga servers. Repair the servers that are not up, or add a server if one was removed."
      - alert: CatgaStreamUnavailable
        expr: max by (stream) (catga_stream_unavailable) > 0
        for: 1m
        annotations:
          summary: "The stream {{ $labels.stream }} is missing or has no quorum."
          description: "Run nats stream report, and start the NATS servers that have its replicas."
      - alert: CatgaStorageFull
        expr: max(catga_storage_full) > 0
        for: 1m
        annotations:
          summary: "The NATS account, the server or its disk is out of storage, so sends fail."
          description: "Check the disk of the server. Otherwise shrink the largest stream in nats stream report, or raise the limit."
      # The value is the time that is left. The jobs bucket stays at about 90 % once it removes finished jobs early.
      - alert: CatgaStreamFullSoon
        expr: max by (stream) (catga_stream_limit_bytes - catga_stream_bytes) / (max by (stream) (deriv(catga_stream_bytes[15m])) > 0) < 3600 unless on (stream) (catga_stream_bytes{stream="jobs"} and on () catga_jobs_retention_seconds < 86400) or 0 * (max by (stream) (catga_stream_bytes / catga_stream_limit_bytes) > 0.95)
        for: 5m
        annotations:
          summary: "The stream {{ $labels.stream }} will be full in {{ $value | humanizeDuration }}."
          description: "Run catga doctor to see why it grows, or raise its limit with catga streams set {{ $labels.stream }} --max-bytes."
      - alert: CatgaShortJobRetention
        expr: min(catga_jobs_retention_seconds) < 3600
        annotations:
          summary: "Finished jobs are removed after {{ $value | humanizeDuration }}, so their IDs can be started again."
          description: "Enlarge the bucket with catga streams set jobs --max-bytes. Run catga doctor for a size."
      - alert: CatgaBackupOverdue
        expr: max(catga_backup_overdue) > 0
        annotations:
          summary: "The periodic backups have stopped."
          description: "Run catga doctor for the latest backup and the last error."
