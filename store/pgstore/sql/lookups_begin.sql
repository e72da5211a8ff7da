-- Sets the planner until the transaction ends. It changes no result.
--
-- For statements that look a few rows up. With old statistics, PostgreSQL would read whole tables or partitions
-- instead.
-- Callers: groups_describe.go, kept.go, ledger_describe.go, quiet.go, schedule.go, survey.go.

SELECT {set_local}('enable_bitmapscan', 'off'), {set_local}('enable_seqscan', 'off'), {set_local}('jit', 'off')
