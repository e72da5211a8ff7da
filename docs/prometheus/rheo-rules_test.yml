# Run: promtool test rules rheo-rules_test.yml
rule_files: [rheo-rules.yml]
tests:
  - name: a service dies with its metrics, and another group is deleted
    interval: 1m
    input_series:
      - {series: 'rheo_group_unfinished{rheo_stream="mails", rheo_group="mailer"}', values: 0x30}
      - {series: 'rheo_group_unfinished{rheo_stream="orders", rheo_group="billing"}', values: 0x9 stale}
      - {series: 'rheo_group_unfinished{rheo_stream="orders", rheo_group="old"}', values: 0x9 stale}
      - {series: 'rheo_group_deleted{rheo_stream="orders", rheo_group="old"}', values: _x10 1x9 stale}
    promql_expr_test:
      - expr: &firing count by (alertname, rheo_group) (ALERTS{alertstate="firing"})
        eval_time: 13m
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="RheoGroupUnreported", rheo_group="billing"}', value: 1}]
  - name: all metrics vanish, which is one alert
    interval: 1m
    input_series:
      - {series: 'rheo_group_unfinished{rheo_stream="orders", rheo_group="billing"}', values: 0x9 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples: [{labels: '{alertname="RheoProgressUnknown"}', value: 1}]
  - name: a deploy replaces the process that reports, and long calls page only when they are critical
    interval: 1m
    input_series:
      - {series: 'rheo_group_unfinished{instance="a", rheo_stream="orders", rheo_group="billing"}', values: 9x4 stale}
      - {series: 'rheo_group_unfinished{instance="b", rheo_stream="orders", rheo_group="billing"}', values: _x6 9x30}
      - series: 'rheo_group_finding{rheo_stream="orders", rheo_group="billing", rheo_cause="handlers_stuck", rheo_severity="warning"}'
        values: 1x19 stale
      - series: 'rheo_group_finding{rheo_stream="orders", rheo_group="billing", rheo_cause="handlers_stuck", rheo_severity="critical"}'
        values: _x20 1x9
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
      - expr: *firing
        eval_time: 21m
        exp_samples: [{labels: '{alertname="RheoHandlersStuck", rheo_group="billing"}', value: 1}]
  - name: a change of the cause does not delay an alert, and a single reading fires none
    interval: 1m
    input_series:
      - {series: 'rheo_group_unfinished{rheo_stream="orders", rheo_group="billing"}', values: 99x5}
      - series: 'rheo_group_finding{rheo_stream="orders", rheo_group="billing", rheo_cause="retrying", rheo_severity="critical"}'
        values: _ 1 stale
      - series: 'rheo_group_finding{rheo_stream="orders", rheo_group="billing", rheo_cause="all_failing", rheo_severity="critical"}'
        values: _ _ 1
      - series: 'rheo_group_finding{rheo_stream="mails", rheo_group="mailer", rheo_cause="falling_behind", rheo_severity="warning"}'
        values: _ 1 stale
      - series: 'rheo_group_finding{rheo_stream="mails", rheo_group="mailer", rheo_cause="rate_limited", rheo_severity="warning"}'
        values: _ _ 1
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="RheoEverythingHeld", rheo_group="billing"}', value: 1}
          - {labels: '{alertname="RheoRateTooLow", rheo_group="mailer"}', value: 1}
  - name: a blocked key fires after three minutes, and a single reading does not
    interval: 1m
    input_series:
      - {series: 'rheo_group_unfinished{rheo_stream="orders", rheo_group="list"}', values: 99x10}
      - series: 'rheo_group_finding{rheo_stream="orders", rheo_group="list", rheo_cause="key_blocked", rheo_severity="warning"}'
        values: _ 1x9
      - series: 'rheo_group_finding{rheo_stream="orders", rheo_group="search", rheo_cause="key_blocked", rheo_severity="warning"}'
        values: _ 1 stale
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
      - expr: *firing
        eval_time: 4m
        exp_samples: [{labels: '{alertname="RheoKeyBlocked", rheo_group="list"}', value: 1}]
  - name: either metric shows a failing store, and a scrape that runs out of time does not
    interval: 1m
    input_series:
      - {series: 'rheo_group_unfinished{rheo_stream="orders", rheo_group="billing"}', values: 0x10}
      - {series: 'rheo_store_failures_total{rheo_reason="unavailable"}', values: 0+5x10}
      - {series: 'rheo_store_failures_total{rheo_reason="timeout"}', values: 0x10}
      - {series: 'rheo_store_duration_seconds_count{rheo_reason="timeout"}', values: 0+5x10}
      - {series: 'rheo_store_duration_seconds_count{rheo_reason="canceled"}', values: 0+5x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: [{labels: '{alertname="RheoStoreFails"}', value: 2}]
  - name: a verdict is missing only if no process has one
    interval: 1m
    input_series:
      - {series: 'rheo_group_unfinished{instance="a", rheo_stream="orders", rheo_group="billing"}', values: 9x30}
      - {series: 'rheo_group_unfinished{instance="b", rheo_stream="orders", rheo_group="billing"}', values: 9x14 stale}
      - series: 'rheo_group_finding{instance="a", rheo_stream="orders", rheo_group="billing", rheo_cause="incomplete", rheo_severity="warning"}'
        values: 1x30
    promql_expr_test:
      - expr: *firing
        eval_time: 24m
      - expr: *firing
        eval_time: 25m
        exp_samples: [{labels: '{alertname="RheoVerdictMissing", rheo_group="billing"}', value: 1}]
