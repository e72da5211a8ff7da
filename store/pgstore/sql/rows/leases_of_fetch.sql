-- Returns the events leased with the claim $2, so that the next fetch can release the leases of a fetch that couldn't
-- return its events. It takes no lock, and an event that it misses simply waits for its lease to expire.
-- Callers: noteUnreturned in rows_leased.go.

SELECT progress.partition, lease.sequence FROM {cursors} progress CROSS JOIN LATERAL {leases_in}(progress) lease
WHERE progress.group_id = $1::bigint AND lease.claim = $2::bigint
