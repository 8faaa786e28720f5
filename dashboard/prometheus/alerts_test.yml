# Unit tests for alerts.yml: promtool test rules alerts_test.yml
# Each test lists the alerts that are firing, so it also shows that all others stay quiet.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a burst and a single crash
    interval: 15s
    input_series:
      - &up {series: 'catga_members{state="up"}', values: 2x120}
      - {series: 'catga_nats_connected{instance="a"}', values: 1x120}
      - {series: 'catga_findings{code="kind_behind",level="warn",role="symptom",subject="mail"}', values: 1 1 stale}
      - {series: 'catga_findings{code="node_lost",level="warn",role="risk",subject="a"}', values: 1x60 stale}
    promql_expr_test:
      - {eval_time: 30s, expr: &firing 'count without (alertstate, severity) (ALERTS{alertstate="firing"})'}
      - {eval_time: 15m, expr: *firing}
      - {eval_time: 20m, expr: *firing}
  - name: a symptom, its cause and a risk
    interval: 15s
    input_series:
      - *up
      - {series: 'catga_findings{code="callers_failing",level="bad",role="symptom",subject="mail"}', values: 1x8 stale}
      - {series: 'catga_findings{code="stream_full",level="bad",role="cause",subject=""}', values: 1x8 stale}
      - {series: 'catga_findings{code="backup_overdue",level="warn",role="risk",subject=""}', values: 1x120}
    promql_expr_test:
      - eval_time: 30s
        expr: *firing
        exp_samples:
          - {labels: '{alertname="CatgaUnhealthy",code="callers_failing",subject="mail"}', value: 1}
          - {labels: '{alertname="CatgaAtRisk",code="stream_full"}', value: 1}
      - eval_time: 17m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="CatgaNeedsAttention",code="backup_overdue"}', value: 1}
  - name: routine work, and a server that stays away
    interval: 15s
    input_series:
      - *up
      - {series: 'catga_findings{code="kind_behind",level="warn",role="symptom",subject="export"}', values: 1x40}
      - {series: 'catga_findings{code="server_down",level="bad",role="risk",subject="n3"}', values: 1x40}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing}
      - eval_time: 6m
        expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="CatgaDegraded",severity="warning"}', value: 1}
          - {labels: '{alertname="CatgaServerDown",severity="critical"}', value: 1}
  - name: NATS is down
    interval: 15s
    input_series:
      - {series: 'catga_nats_connected{instance="a"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 15s, expr: *firing}
      - eval_time: 30s
        expr: *firing
        exp_samples:
          - {labels: '{alertname="CatgaNoNATS",instance="a"}', value: 1}
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="CatgaNoNodes"}', value: 1}
          - {labels: '{alertname="CatgaNoNATS",instance="a"}', value: 1}
  - name: each cluster has one alert, however many of its nodes report the finding
    interval: 15s
    input_series:
      - *up
      - {series: 'catga_findings{cluster="shop",namespace="prod",instance="a",code="stream_full",level="bad"}', values: 1x8}
      - {series: 'catga_findings{cluster="shop",namespace="prod",instance="b",code="stream_full",level="bad"}', values: 1x8}
      - {series: 'catga_findings{cluster="shop",namespace="test",instance="c",code="stream_full",level="bad"}', values: 1x8}
      - {series: 'catga_findings{cluster="mail",namespace="prod",instance="d",code="stream_full",level="bad"}', values: 1x8}
    promql_expr_test:
      - eval_time: 30s
        expr: *firing
        exp_samples:
          - {labels: '{alertname="CatgaAtRisk",cluster="shop",namespace="prod",code="stream_full"}', value: 1}
          - {labels: '{alertname="CatgaAtRisk",cluster="shop",namespace="test",code="stream_full"}', value: 1}
          - {labels: '{alertname="CatgaAtRisk",cluster="mail",namespace="prod",code="stream_full"}', value: 1}
