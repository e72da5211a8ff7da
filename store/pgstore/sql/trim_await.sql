-- Takes a stream's trim lock in shared mode, so that no trim removes events during a seek, replay or erasure. It must
-- precede all row locks, and use the same key as trim_lock.sql.
-- Callers: queueAwaitTrim in trim.go.

SELECT pg_advisory_xact_lock_shared(s.tableoid::integer, s.id::integer) FROM {streams} s WHERE s.id = $1::bigint
