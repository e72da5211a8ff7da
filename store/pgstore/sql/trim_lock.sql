-- Takes the trim lock of a stream until the commit, before a trim reads what the groups need. trim_await.sql,
-- trim_await_new_group.sql and stream_change.sql share the lock, and must have the same key.
-- Callers: queueTrimState in trim.go.

SELECT pg_advisory_xact_lock(s.tableoid::integer, s.id::integer) FROM {streams} s WHERE s.id = $1::bigint
