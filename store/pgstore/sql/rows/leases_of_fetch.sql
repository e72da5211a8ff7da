-- Returns the events that are leased with the claim $2, without a lock. If a fetch could not return its events, the
-- next one releases them with this list. An event that it misses waits until its lease expires.
-- Callers: noteUnreturned in rows_leased.go.

SELECT progress.partition, lease.sequence FROM {cursors} progress CROSS JOIN LATERAL {leases_in}(progress) lease
WHERE progress.group_id = $1::bigint AND lease.claim = $2::bigint
