-- Takes a stream's trim lock exclusively, before a trim reads what the groups need. trim_await.sql,
-- trim_await_new_group.sql and stream_change.sql take it in shared mode, and must use the same key.
-- Callers: queueTrimState in trim.go.

SELECT pg_advisory_xact_lock(s.tableoid::integer, s.id::integer) FROM {streams} s WHERE s.id = $1::bigint
