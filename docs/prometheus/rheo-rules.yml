groups:
  - name: rheo
    rules:
      - alert: RheoGroupStopped
        expr: max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"no_consumer|not_fetching", rheo_severity="critical"})
        for: 3m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has stopped ({{ $labels.rheo_cause }})"
          description: "Work is overdue, and no consumer is fetching it. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoHandlersStuck
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause="handlers_stuck", rheo_severity="critical"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause!="no_consumer", rheo_severity="critical"} offset 1m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has stuck handlers"
          description: "Its handlers have received events, but are not returning. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoEverythingHeld
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause="all_failing", rheo_severity="critical"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause!="no_consumer", rheo_severity="critical"} offset 1m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} is failing on all events"
          description: "Events are being retried or dead-lettered, often because of an outage or a bad deploy. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoEventsRetrying
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"retrying|some_failing|key_blocked", rheo_severity="critical"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause!="no_consumer", rheo_severity="critical"} offset 1m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} keeps failing ({{ $labels.rheo_cause }})"
          description: "More than 10 events are failing or waiting behind a failing event, and almost none are succeeding. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoNoProgress
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"released|throttled|schedule_late|no_progress", rheo_severity="critical"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause!="no_consumer", rheo_severity="critical"} offset 1m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} is making no progress ({{ $labels.rheo_cause }})"
          description: "Its consumers are running, but work is overdue. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoPartitionsBlocked
        expr: max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"blocked|beyond_end", rheo_severity="critical"})
        for: 3m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has a blocked partition ({{ $labels.rheo_cause }})"
          description: "Its offset is beyond the end of the log, or a process is holding too many events. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoStoreFails
        expr: |
          sum by (rheo_reason) (rate(rheo_store_failures_total[3m])) > 0
            or sum by (rheo_reason) (rate(rheo_store_duration_seconds_count{rheo_reason=~"unavailable|ambiguous|timeout|failed"}[3m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Rheo's store calls are failing: {{ $labels.rheo_reason }}"
          description: Check the database and the network. Consumers resume automatically once the store is back.
      - alert: RheoProgressUnknown
        expr: absent(rheo_group_unfinished)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No process is reporting the progress of any group
          description: Most other alerts cannot fire. Check the process that calls RegisterGauges.
      - alert: RheoGroupUnreported
        expr: |
          max by (rheo_stream, rheo_group) (present_over_time(rheo_group_unfinished[6h]))
            unless on (rheo_stream, rheo_group) rheo_group_unfinished
            unless on (rheo_stream, rheo_group) present_over_time(rheo_group_deleted[7h])
            and on () count(rheo_group_unfinished)
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: "No process is reporting {{ $labels.rheo_stream }}/{{ $labels.rheo_group }} any more"
          description: "Its service may be down. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoVerdictMissing
        expr: |
          count by (rheo_stream, rheo_group) (rheo_group_finding{rheo_cause="incomplete", rheo_severity="warning"})
            >= count by (rheo_stream, rheo_group) (rheo_group_unfinished)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The health of {{ $labels.rheo_stream }}/{{ $labels.rheo_group }} is unknown"
          description: "No process can read its details in time, so other alerts may not fire. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoSomeEventsHeld
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause=~"some_failing|all_failing", rheo_severity="warning"}[2m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} is failing on some keys or types ({{ $labels.rheo_cause }})"
          description: "The handler keeps failing for these events. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoProcessFails
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause=~"process_failing|filter_conflict", rheo_severity="warning"}[2m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has a bad process ({{ $labels.rheo_cause }})"
          description: "One process is failing while the others succeed, asks for events that the stored filter excludes, or runs a release of Rheo that is too old for a setting. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoGroupFallsBehind
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause="falling_behind", rheo_severity="warning"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause=~"falling_behind|pool_full|rate_limited|concurrency_limited|throttled", rheo_severity="warning"} offset 1m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} is falling behind"
          description: "Its backlog has been growing for 15 minutes. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoPoolFull
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause="pool_full", rheo_severity="warning"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause=~"falling_behind|pool_full|rate_limited|concurrency_limited|throttled", rheo_severity="warning"} offset 1m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} is falling behind because its connection pool is full"
          description: "Queries are waiting for connections. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoRateTooLow
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"rate_limited|concurrency_limited|throttled", rheo_severity="warning"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause=~"falling_behind|pool_full|rate_limited|concurrency_limited|throttled", rheo_severity="warning"} offset 1m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} is falling behind because of a limit ({{ $labels.rheo_cause }})"
          description: "More processes will not help. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoPaused
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause=~"paused|key_paused", rheo_severity="warning"}[2m]))
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has been fully or partly paused for an hour ({{ $labels.rheo_cause }})"
          description: "Somebody may have forgotten to resume it. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoEventTooOld
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause=~"retrying|old_event|released|schedule_late|no_progress", rheo_severity="warning"}[2m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has old unfinished events ({{ $labels.rheo_cause }})"
          description: "This is often a single event that keeps failing. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoKeyBlocked
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause="key_blocked", rheo_severity="warning"}[2m]))
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has keys that are blocked by failing events"
          description: "With StrictOrder, they wait until you fix the cause or give the events up. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoDeadLetters
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause="dead_letters", rheo_severity="warning"}[2m]))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has new dead letters"
          description: "It has given up on events within the last 24 hours. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoLeasesLost
        expr: sum by (rheo_stream, rheo_group) (increase(rheo_leases_lost_total[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_group }} keeps losing leases on {{ $labels.rheo_stream }}"
          description: The affected events are handled twice. A common cause is a process that is short of CPU or memory.
