# Each alert has a runbook in docs/guides/runbook.md. Its fault is in both tests called test_monitoring.py.
groups:
  - name: codeconvoy
    rules:
      - alert: ConvoyNothingLands
        expr: >
          (max(convoy_oldest_undecided_proposal_seconds) > 900 or sum(convoy_lag_records{engine="detector"}) > 0)
          and sum(increase(convoy_proposals_total{outcome=~"landed|merged"}[15m])) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Proposals wait, and none has landed for 15 minutes
          runbook: docs/guides/runbook.md#nothing-lands

      - alert: ConvoyGateStalled
        expr: max(convoy_gate_wait_seconds) > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A job's proposals are queued, and its gate has answered none for an hour
          runbook: docs/guides/runbook.md#a-gate-has-stalled

      - alert: ConvoyPartitionStopped
        expr: sum by (engine) (convoy_stopped_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.engine }} can't read a record, and has stopped {{ $value }} partitions there"
          runbook: docs/guides/runbook.md#a-partition-has-stopped

      - alert: ConvoyComponentMissing
        expr: >
          absent(convoy_healthy{component="orchestrator"})
          or absent(convoy_healthy{component="projector"})
          or absent(convoy_healthy{component="detector"})
          or max by (component) (convoy_healthy{component=~"orchestrator|projector|detector"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No {{ $labels.component }} is working"
          runbook: docs/guides/runbook.md#a-component-is-missing

      - alert: ConvoyRoleWithoutWorkers
        expr: >
          sum by (role) (convoy_open_tasks{status=~"dispatched|last_call|merging|queued"}) > 0
          unless on (role) convoy_agents
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} tasks wait for {{ $labels.role }}, which has no worker"
          runbook: docs/guides/runbook.md#a-role-has-no-workers

      - alert: ConvoyProjectionBehind
        expr: >
          sum by (engine) (convoy_lag_records{engine=~"projector.*"})
          > 30 * sum by (engine) (rate(convoy_records_total{engine=~"projector.*"}[5m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.engine }} needs more than 30 seconds to catch up with its log"
          runbook: docs/guides/runbook.md#the-projection-is-behind

      - alert: ConvoyBreakerOpen
        expr: min by (provider) (convoy_breaker_state{state="closed"}) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.provider }} fails, so it is not called"
          runbook: docs/guides/runbook.md#a-circuit-breaker-is-open

      - alert: ConvoyDeadLetters
        expr: sum by (engine) (increase(convoy_dead_letters_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.engine }} could not handle a record"
          runbook: docs/guides/runbook.md#there-are-dead-letters

      - alert: ConvoyBudgetNearlyUsedUp
        expr: sum(convoy_jobs_nearly_out_of_budget) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} jobs have used 90% of their budget"
          runbook: docs/guides/runbook.md#a-budget-is-nearly-used-up
