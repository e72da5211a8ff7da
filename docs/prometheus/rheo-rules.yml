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
          description: "Work is overdue, and no consumer fetches it. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoHandlersStuck
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause="handlers_stuck", rheo_severity="critical"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause!="no_consumer", rheo_severity="critical"} offset 1m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} finishes no events"
          description: "Handlers have events, and do not return. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoEverythingHeld
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause="all_failing", rheo_severity="critical"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause!="no_consumer", rheo_severity="critical"} offset 1m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} fails at all events"
          description: "Often a service that the handler needs is down. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoEventsRetrying
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"retrying|some_failing", rheo_severity="critical"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause!="no_consumer", rheo_severity="critical"} offset 1m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} keeps failing ({{ $labels.rheo_cause }})"
          description: "More than 10 events fail or wait behind a failing event, and next to none gets done. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoNoProgress
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"released|throttled|schedule_late|no_progress", rheo_severity="critical"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause!="no_consumer", rheo_severity="critical"} offset 1m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} gets no work done ({{ $labels.rheo_cause }})"
          description: "Its consumers run, but work is overdue. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoPartitionsBlocked
        expr: max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"blocked|beyond_end", rheo_severity="critical"})
        for: 3m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} gets no new events from a partition ({{ $labels.rheo_cause }})"
          description: "Its position is wrong, or a process keeps too many events. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoStoreFails
        expr: |
          sum by (rheo_reason) (rate(rheo_store_failures_total[3m])) > 0
            or sum by (rheo_reason) (rate(rheo_store_duration_seconds_count{rheo_reason=~"unavailable|ambiguous|timeout|failed"}[3m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Calls of Rheo to its store fail: {{ $labels.rheo_reason }}"
          description: Check the database and the network. Consumers go on by themselves when it is back.
      - alert: RheoProgressUnknown
        expr: absent(rheo_group_unfinished)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No process reports the progress of any group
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
          summary: "No process reports {{ $labels.rheo_stream }}/{{ $labels.rheo_group }} any more"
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
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} fails at some keys or types ({{ $labels.rheo_cause }})"
          description: "Their calls keep failing. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoProcessFails
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause=~"process_failing|limit_ignored", rheo_severity="warning"}[2m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has a bad process ({{ $labels.rheo_cause }})"
          description: "It fails while others work, or is too old for a setting. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoGroupFallsBehind
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause="falling_behind", rheo_severity="warning"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause=~"falling_behind|pool_full|rate_limited|concurrency_limited|throttled", rheo_severity="warning"} offset 1m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} falls behind"
          description: "Its backlog has grown for a quarter of an hour. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoPoolFull
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause="pool_full", rheo_severity="warning"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause=~"falling_behind|pool_full|rate_limited|concurrency_limited|throttled", rheo_severity="warning"} offset 1m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} falls behind, because its connection pool is full"
          description: "Its handlers wait for connections. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoRateTooLow
        expr: |
          max by (rheo_stream, rheo_group, rheo_cause) (rheo_group_finding{rheo_cause=~"rate_limited|concurrency_limited|throttled", rheo_severity="warning"})
            and on (rheo_stream, rheo_group) rheo_group_finding{rheo_cause=~"falling_behind|pool_full|rate_limited|concurrency_limited|throttled", rheo_severity="warning"} offset 1m
        keep_firing_for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} falls behind because of a limit ({{ $labels.rheo_cause }})"
          description: "More processes do not help. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoPaused
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause=~"paused|key_paused", rheo_severity="warning"}[2m]))
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has had a pause for an hour ({{ $labels.rheo_cause }})"
          description: "Somebody may have forgotten to resume it. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoEventTooOld
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause=~"retrying|old_event|released|schedule_late|no_progress", rheo_severity="warning"}[2m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has old unfinished events ({{ $labels.rheo_cause }})"
          description: "Often a single event fails again and again. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoDeadLetters
        expr: max by (rheo_stream, rheo_group, rheo_cause) (max_over_time(rheo_group_finding{rheo_cause="dead_letters", rheo_severity="warning"}[2m]))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_stream }}/{{ $labels.rheo_group }} has given up on events"
          description: "It has dead letters from the last 24 hours. Run: rheo group info {{ $labels.rheo_stream }} {{ $labels.rheo_group }}"
      - alert: RheoLeasesLost
        expr: sum by (rheo_stream, rheo_group) (increase(rheo_leases_lost_total[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rheo_group }} keeps losing events of {{ $labels.rheo_stream }} to other consumers"
          description: These events are handled twice. Often a process has too little CPU or memory.
