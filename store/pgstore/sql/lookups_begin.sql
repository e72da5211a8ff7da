-- Forces index scans for the rest of the transaction, for statements that look up a few rows. With stale statistics,
-- PostgreSQL would otherwise read whole tables or partitions, and beside an old snapshot, every version of a row.
-- Callers: append_write.go, groups_describe.go, kept.go, quiet.go, schedule_next.go, search.go, streams.go,
-- survey.go, trim.go.

SELECT {set_local}('enable_bitmapscan', 'off'), {set_local}('enable_seqscan', 'off'), {set_local}('jit', 'off')
