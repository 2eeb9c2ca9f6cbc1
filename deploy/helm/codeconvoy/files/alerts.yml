# Each alert has a runbook in docs/guides/runbook.md, and a fault in tests/unit/repository/test_monitoring.py.
groups:
  - name: codeconvoy
    rules:
      - alert: ConvoyNothingLands
        # A long check lands nothing either. So a detector's lag counts only if that detector handles no records.
        expr: >
          (max(convoy_oldest_undecided_proposal_seconds) > 900
          or sum(convoy_lag_records{engine="detector"} unless increase(convoy_records_total[15m]) > 0) > 0)
          and sum(increase(convoy_proposals_total{outcome=~"landed|merged"}[15m])) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Proposals wait, and none has landed for 15 minutes
          runbook: docs/guides/runbook.md#nothing-lands

      # The next three alerts have different remedies, so their conditions exclude each other in a pool.
      # They take averages, since a runner is idle for a moment between two pieces of a check.
      - alert: ConvoyTooFewRunners
        expr: >
          sum by (pool) (avg_over_time(convoy_pieces_waiting[5m])) > 0.5
          and sum by (pool) (avg_over_time(convoy_runners{state="idle"}[5m])) < 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Checks wait, and no runner is idle. Add runners{{ with $labels.pool }} to the pool {{ . }}{{ end }}'
          runbook: docs/guides/runbook.md#there-are-too-few-runners

      - alert: ConvoyCheckSlow
        expr: >
          max by (pool) (convoy_gate_wait_seconds) > 900
          and sum by (pool) (avg_over_time(convoy_runners{state="busy"}[5m])) > 0.5
          unless sum by (pool) (avg_over_time(convoy_pieces_waiting[5m])) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            A change{{ with $labels.pool }} in the pool {{ . }}{{ end }} has been queued for
            {{ $value | humanizeDuration }}, and more runners would not help. Split the suite with CONVOY_SHARD
          runbook: docs/guides/runbook.md#a-check-is-slow

      - alert: ConvoyGateStalled
        # Either no runner works, or pieces wait although a runner is idle.
        expr: >
          max by (pool) (convoy_gate_wait_seconds) > 3600
          unless (sum by (pool) (avg_over_time(convoy_runners{state="busy"}[5m])) > 0.5
          unless (sum by (pool) (avg_over_time(convoy_pieces_waiting[5m])) > 0.5
          and sum by (pool) (avg_over_time(convoy_runners{state="idle"}[5m])) >= 0.5))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            A change{{ with $labels.pool }} in the pool {{ . }}{{ end }} has been queued for
            {{ $value | humanizeDuration }}, and runners are idle or missing
          runbook: docs/guides/runbook.md#a-gate-has-stalled

      - alert: ConvoyPartitionStopped
        expr: sum by (engine) (convoy_stopped_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.engine }} can't read a record, and has stopped {{ $value }} partitions there"
          runbook: docs/guides/runbook.md#a-partition-has-stopped

      - alert: ConvoyWorkerSick
        # A worker without a self-test returns on trial, which must not resolve the alert.
        expr: max by (host, role) (max_over_time(convoy_worker_sick[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.role }} worker on {{ $labels.host }} has a full disk, or fails where others succeed"
          runbook: docs/guides/runbook.md#a-worker-is-sick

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
        # A backlog needs a git worker even without a task: it starts tickets, and merges pull requests.
        expr: >
          (sum by (role) (convoy_open_tasks{status=~"dispatched|last_call|merging|queued"}) > 0
          or label_replace(max(convoy_ticket_intake_up), "role", "git", "", ""))
          unless on (role) convoy_agents
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Work waits for {{ $labels.role }}, which has no worker"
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

      - alert: ConvoyCeilingNearlyReached
        expr: max by (scope, owner) (convoy_ceiling_used_ratio) > 0.8
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.owner $labels.scope }} has used {{ $value | humanizePercentage }} of today's ceiling"
          runbook: docs/guides/runbook.md#a-ceiling-is-nearly-reached

      - alert: ConvoyJobsFailing
        expr: >
          sum(increase(convoy_job_seconds_count{status=~"failed|timed_out|partial"}[60m])) > 2.5
          > sum(increase(convoy_job_seconds_count{status="succeeded"}[60m])) / 3
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | printf "%.0f" }} jobs have failed in the last hour, which is over a quarter'
          runbook: docs/guides/runbook.md#jobs-are-failing

      - alert: ConvoySubmissionsRefused
        expr: sum(increase(convoy_submissions_total{outcome="refused"}[15m])) > 2.5
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | printf "%.0f" }} submissions were refused in 15 minutes'
          runbook: docs/guides/runbook.md#submissions-are-refused

      - alert: ConvoyBrokerLost
        # A component that restarts needs some seconds to notice the outage again.
        expr: count(min_over_time(convoy_broker_reachable[1m]) == 0) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} components reach no Kafka broker"
          runbook: docs/guides/runbook.md#the-broker-is-lost

      - alert: ConvoyRedisNearlyFull
        expr: max(convoy_redis_memory_used_ratio) > 0.8
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Redis uses {{ $value | humanizePercentage }} of its memory"
          runbook: docs/guides/runbook.md#redis-is-nearly-full

      - alert: ConvoyMixedVersions
        expr: count(count by (version) (convoy_build_info)) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The fleet's processes run {{ $value }} different builds"
          runbook: docs/guides/runbook.md#versions-are-mixed

      - alert: ConvoyForgeRefusesToken
        expr: max(convoy_ticket_poll_failed{cause="access"}) > 0 or sum(convoy_refused_pull_requests) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The forge refuses the fleet's access to issues or pull requests
          runbook: docs/guides/runbook.md#the-forge-refuses-the-token

      - alert: ConvoyIntakeMissing
        expr: >
          max by (owner, group) (convoy_ticket_intake_expected)
          unless on (owner, group) convoy_ticket_intake_up == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "`convoy tickets` of {{ $labels.owner }}/{{ $labels.group }} is down, hangs, or is not scraped"
          runbook: docs/guides/runbook.md#the-intake-is-missing

      - alert: ConvoyTicketPollsFailing
        # A poll also needs the broker, an orchestrator and a projector, which have alerts of their own.
        # A short outage of those must not begin the 30 minutes again.
        expr: >
          min by (group) (convoy_ticket_poll_failed{cause="other"}) > 0
          and on () max_over_time(convoy_healthy{component="orchestrator"}[5m]) == 1
          and on () max_over_time(convoy_healthy{component="projector"}[5m]) == 1
          unless on () max_over_time(convoy_broker_reachable[5m]) == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The issues of {{ $labels.group }} could not be polled for 30 minutes"
          runbook: docs/guides/runbook.md#polls-of-issues-fail

      - alert: ConvoyBacklogOutOfBudget
        # Tickets at work may leave enough for the next one.
        expr: >
          max by (group) (convoy_tickets_waiting{waits_for="budget"} > 0
          unless on (instance, group) convoy_tickets{state="working"} > 0)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} tickets of {{ $labels.group }} wait for a higher budget"
          runbook: docs/guides/runbook.md#a-backlog-is-out-of-budget

      - alert: ConvoyMergeQueueStalled
        # The time of a running local check is no stall. After its end, the merge gets half an hour.
        # If tasks wait for a missing runner too, ConvoyRoleWithoutWorkers names the cause.
        expr: >
          max(convoy_merge_queue_wait_seconds) - (max(max_over_time(convoy_retest_age_seconds[30m])) or vector(0)) > 7200
          unless on () (convoy_open_tasks{role=~"runner([.].+)?",status=~"dispatched|queued"} > 0
          unless on (role) convoy_agents)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: An accepted pull request has been at the front of its queue for two hours, besides its running check
          runbook: docs/guides/runbook.md#a-merge-queue-has-stalled
