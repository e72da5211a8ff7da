-- Returns all leases of a group, valid or expired, without a lock. A switch waits for them or releases them before it
-- copies. A group with ledgers has no cursors, and so no rows here.
-- Callers: listLeases in switch_leases.go.

SELECT c.partition, lease.sequence, lease.claim, lease.expires
FROM {cursors} c CROSS JOIN LATERAL {leases_in}(c) lease WHERE c.group_id = $1::bigint
