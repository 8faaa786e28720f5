# Unit tests for alerts.yml: promtool test rules alerts_test.yml
# Each test lists the alerts that are firing, so it also shows that all others stay quiet.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_nats_connected{instance="a"}', values: 1x60}
      - {series: 'catga_queue_oldest_seconds{kind="mail"}', values: 5x60}
      - {series: 'catga_queue_waiting{kind="mail"}', values: 100x60}
      - {series: 'catga_queue_handlers{kind="mail"}', values: 2x60}
      - {series: 'catga_dead_letters{kind="mail"}', values: 3x60}
      - {series: 'catga_mailbox_waiting{node="a"}', values: 5x60}
      - {series: 'catga_mailbox_oldest_seconds{node="a"}', values: 2x60}
      - {series: 'catga_storage_full', values: 0x60}
      - {series: 'catga_stream_bytes{stream="work"}', values: 100+1x60}
      - {series: 'catga_stream_limit_bytes{stream="work"}', values: 1000x60}
      - {series: 'catga_jobs_retention_seconds', values: 86400x60}
      - {series: 'catga_lanes_full{kind="mail"}', values: 0x60}
      - {series: 'catga_group_readable{group="g",kind="g.on.paid"}', values: 1x60}
      - {series: 'catga_group_lost_events{group="g",kind="g.on.paid"}', values: 0x60}
      - {series: 'catga_group_retention_used_ratio{group="g",kind="g.on.paid"}', values: 0.4x60}
      - {series: 'catga_queue_unlimited_handlers{kind="mail"}', values: 0x60}
    promql_expr_test:
      - {eval_time: 20m, expr: &firing 'count without (alertstate) (ALERTS{alertstate="firing"})'}
      - {eval_time: 60m, expr: *firing}
  - name: no node reports
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2 2 stale}
    promql_expr_test:
      - {eval_time: 3m, expr: *firing}
      - {eval_time: 4m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaNoNodes"}', value: 1}]}
  - name: a node loses NATS
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_nats_connected{instance="a"}', values: 1 0 1 0 0}
    promql_expr_test:
      - {eval_time: 2m, expr: *firing}
      - {eval_time: 4m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaNoNATS",instance="a"}', value: 1}]}
  - name: a backlog ages
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_queue_oldest_seconds{kind="mail"}', values: 0+60x10}
    promql_expr_test:
      - {eval_time: 5m, expr: *firing}
      - {eval_time: 7m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaBehind",kind="mail"}', value: 1}]}
  - name: a backlog loses its handlers
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_queue_waiting{kind="mail"}', values: 3x10}
      - {series: 'catga_queue_handlers{kind="mail"}', values: 1 0 1 0 0}
    promql_expr_test:
      - {eval_time: 2m, expr: *firing}
      - {eval_time: 4m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaNoHandler",kind="mail"}', value: 1}]}
  - name: one mailbox ages and another is full
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_mailbox_oldest_seconds{node="a"}', values: 0+60x10}
      - {series: 'catga_mailbox_waiting{node="a"}', values: 1x10}
      - {series: 'catga_mailbox_oldest_seconds{node="b"}', values: 20x10}
      - {series: 'catga_mailbox_waiting{node="b"}', values: 9999x5 10000x5}
    promql_expr_test:
      - {eval_time: 5m, expr: *firing}
      - {eval_time: 7m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaMailboxBehind",node="a"}', value: 1}, {labels: '{alertname="CatgaMailboxBehind",node="b"}', value: 1}]}
  - name: a task keeps failing
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_spread_failing{spread="scrape"}', values: 1x10}
      - {series: 'catga_spread_blocked{spread="scrape"}', values: 0x10}
      - {series: 'catga_spread_lists_differ{spread="scrape"}', values: 0x10}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaSpreadUnhealthy",spread="scrape"}', value: 1}]}
  - name: a kind fails and recovers
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_queue_failing_seconds{kind="mail",scope="kind"}', values: 30+60x3 stale}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing}
      - {eval_time: 2m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaKindFailing",kind="mail"}', value: 1}]}
      - {eval_time: 4m, expr: *firing}
  - name: a message keeps failing
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_queue_failing_seconds{kind="mail",scope="message"}', values: 45+60x12 stale}
    promql_expr_test:
      - {eval_time: 9m, expr: *firing}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaMessageFailing",kind="mail"}', value: 1}]}
      - {eval_time: 13m, expr: *firing}
  - name: a dead letter appears
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_dead_letters{kind="mail"}', values: 0x20 1x30}
    promql_expr_test:
      - {eval_time: 20m, expr: *firing}
      - {eval_time: 21m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaDeadLetters",kind="mail"}', value: 1}]}
      - {eval_time: 40m, expr: *firing}
  - name: a group falls behind and loses events
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_group_retention_used_ratio{group="g",kind="k"}', values: 0.4 0.6 1 0x30}
      - {series: 'catga_group_lost_events{group="g",kind="k"}', values: 0 0 0 7x30}
    promql_expr_test:
      - {eval_time: 0m, expr: *firing}
      - {eval_time: 1m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaGroupAtRisk",group="g",kind="k"}', value: 1}]}
      - {eval_time: 3m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaGroupLostEvents",group="g",kind="k"}', value: 1}]}
      - {eval_time: 20m, expr: *firing}
  - name: a group cannot be read
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_group_readable{group="g",kind="k"}', values: 0x10}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing}
      - {eval_time: 5m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaGroupUnreadable",group="g",kind="k"}', value: 1}]}
  - name: a lane stays full
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_lanes_full{kind="mail"}', values: 1x10}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing}
      - {eval_time: 5m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaLaneFull",kind="mail"}', value: 1}]}
  - name: a node bypasses the limits
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_queue_unlimited_handlers{kind="mail"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 14m, expr: *firing}
      - {eval_time: 15m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaLimitsBypassed",kind="mail"}', value: 1}]}
  - name: a pause is forgotten
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_queue_paused_seconds{kind="mail"}', values: 3500+60x5}
      - {series: 'catga_queue_unconfirmed_handlers{kind="mail"}', values: 0x5}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing}
      - {eval_time: 2m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaLongPause",kind="mail"}', value: 1}]}
  - name: a node ignores a pause
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_queue_unconfirmed_handlers{kind="mail"}', values: 1x10}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing}
      - {eval_time: 5m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaPauseIgnored",kind="mail"}', value: 1}]}
  - name: a stream elects a leader, and then loses its quorum
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_stream_unavailable{stream="jobs"}', values: 1 stale _ 1 1}
    promql_expr_test:
      - {eval_time: 2m, expr: *firing}
      - {eval_time: 4m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaStreamUnavailable",stream="jobs"}', value: 1}]}
  - name: a server is down, and then catches up
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_server_state{server="nats-1",state="up"}', values: 1x10}
      - {series: 'catga_server_state{server="nats-3",state="down"}', values: _ 1 1 stale}
      - {series: 'catga_server_state{server="nats-3",state="lagging"}', values: _ _ _ 1 1 stale}
      - {series: 'catga_stream_replicas{stream="work"}', values: 3x10}
      - {series: 'catga_stream_current_replicas{stream="work"}', values: 3 2 2 2 2 3}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing}
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="CatgaServerDown",server="nats-3"}', value: 1}
          - {labels: '{alertname="CatgaStreamsDegraded"}', value: 1}
      - eval_time: 4m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="CatgaServerBehind",server="nats-3"}', value: 1}
          - {labels: '{alertname="CatgaStreamsDegraded"}', value: 1}
      - {eval_time: 5m, expr: *firing}
  - name: the account is full
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_storage_full', values: 0 1 0 1 1 0}
    promql_expr_test:
      - {eval_time: 2m, expr: *firing}
      - {eval_time: 4m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaStorageFull"}', value: 1}]}
      - {eval_time: 5m, expr: *firing}
  - name: a stream grows
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_stream_bytes{stream="work"}', values: 0+10x60}
      - {series: 'catga_stream_limit_bytes{stream="work"}', values: 1000x60}
    promql_expr_test:
      - {eval_time: 39m, expr: *firing}
      - {eval_time: 47m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaStreamFullSoon",stream="work"}', value: 1}]}
  - name: a stream stays full
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_stream_bytes{stream="dead"}', values: 990x20}
      - {series: 'catga_stream_limit_bytes{stream="dead"}', values: 1000x20}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaStreamFullSoon",stream="dead"}', value: 1}]}
  - name: the jobs bucket makes its own space, until too little retention is left
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_stream_bytes{stream="jobs"}', values: 850+4x20}
      - {series: 'catga_stream_limit_bytes{stream="jobs"}', values: 1000x20}
      - {series: 'catga_jobs_retention_seconds', values: 7200x15 1800x5}
    promql_expr_test:
      - {eval_time: 15m, expr: *firing}
      - {eval_time: 20m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaShortJobRetention"}', value: 1}]}
  - name: the backups stop
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_backup_overdue', values: 0 0 1 1 0}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing}
      - {eval_time: 3m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaBackupOverdue"}', value: 1}]}
      - {eval_time: 4m, expr: *firing}
  - name: all jobs fail, with and without failing attempts
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_jobs_incident_seconds{kind="checkout",problem="jobs_failing"}', values: 10+60x3 stale}
      - {series: 'catga_jobs_incident_seconds{kind="mail",problem="jobs_failing"}', values: 10+60x3 stale}
      - {series: 'catga_queue_failing_seconds{kind="mail",scope="kind"}', values: 10+60x3 stale}
    promql_expr_test:
      - {eval_time: 0m, expr: *firing}
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="CatgaJobsFailing",kind="checkout"}', value: 1}
          - {labels: '{alertname="CatgaKindFailing",kind="mail"}', value: 1}
      - {eval_time: 4m, expr: *firing}
  - name: an undo and a step keep failing
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_jobs_incident_seconds{kind="checkout",problem="undo_failing"}', values: 30+60x3 stale}
      - {series: 'catga_jobs_incident_seconds{kind="checkout",problem="step_failing"}', values: 30+60x10 stale}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing}
      - {eval_time: 2m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaUndoFailing",kind="checkout"}', value: 1}]}
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaStepFailing",kind="checkout"}', value: 1}]}
      - {eval_time: 11m, expr: *firing}
  - name: a node restarts, and later a job misses a signal
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_jobs_missed_signals_total{kind="checkout",instance="a"}', values: 4 4 0 0 1x30}
    promql_expr_test:
      - {eval_time: 3m, expr: *firing}
      - {eval_time: 4m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaSignalsMissed",kind="checkout"}', value: 1}]}
      - {eval_time: 20m, expr: *firing}
  - name: a node crashes again and again, and a leader keeps failing
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_member_crashes{node="a"}', values: 1 2 3 stale}
      - {series: 'catga_leader_failing{election="payouts"}', values: 1x6 stale}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing}
      - {eval_time: 2m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaCrashLoop",node="a"}', value: 1}]}
      - {eval_time: 5m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaLeaderFailing",election="payouts"}', value: 1}]}
      - {eval_time: 7m, expr: *firing}
  - name: a node is starved of CPU, and misses some scrapes
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_member_starved_seconds{node="a"}', values: 20 20 stale 20 20 20 20 stale}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing}
      - {eval_time: 6m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaNodeStarved",node="a"}', value: 1}]}
      - {eval_time: 10m, expr: *firing}
  - name: the route between two servers is broken
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 3x60}
      - {series: 'catga_member_unreachable_peers{node="a"}', values: 1 1 1 1 stale}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing}
      - {eval_time: 3m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaNodeUnreachable",node="a"}', value: 1}]}
      - {eval_time: 6m, expr: *firing}
  - name: jobs hold a misnamed signal, and others have no job handler
    interval: 1m
    input_series:
      - {series: 'catga_members{state="up"}', values: 2x60}
      - {series: 'catga_jobs_incident_seconds{kind="checkout",problem="signals_unread"}', values: 30+60x2 stale}
      - {series: 'catga_jobs_incident_seconds{kind="export",problem="jobs_unhandled"}', values: _ 30+60x2 stale}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing}
      - {eval_time: 2m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaSignalsUnread",kind="checkout"}', value: 1}]}
      - {eval_time: 3m, expr: *firing, exp_samples: [{labels: '{alertname="CatgaJobsUnhandled",kind="export"}', value: 1}]}
      - {eval_time: 4m, expr: *firing}
