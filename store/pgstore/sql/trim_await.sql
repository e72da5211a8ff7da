-- Shares the trim lock of a stream until the commit, so that no trim removes events during a seek, a replay or an
-- erasure. It must come before all row locks, and have the key of trim_lock.sql.
-- Callers: queueAwaitTrim in trim.go.

SELECT pg_advisory_xact_lock_shared(s.tableoid::integer, s.id::integer) FROM {streams} s WHERE s.id = $1::bigint
