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
      - alert: CatgaBehind
        expr: max by (kind) (catga_queue_oldest_seconds) > 300
        for: 1m
        annotations:
          summary: "{{ $labels.kind }} has a backlog: its oldest message has waited for {{ $value | humanizeDuration }}."
          description: "Run catga status to see whether more nodes would help, and catga work {{ $labels.kind }} to compare the nodes."
      - alert: CatgaNoHandler
        expr: max by (kind) (catga_queue_waiting) > 0 and max by (kind) (catga_queue_handlers) == 0
        for: 1m
        annotations:
          summary: "{{ $labels.kind }} has a backlog, but no node handles it."
          description: "Start a node that handles this kind."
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
