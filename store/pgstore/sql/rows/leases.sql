-- Returns all of a group's leases, including expired ones, so that a layout switch can wait for them or release them. A
-- group in ledgers has no cursors, and therefore no rows here.
-- Callers: listLeases in switch_leases.go.

SELECT c.partition, lease.sequence, lease.claim, lease.expires
FROM {cursors} c CROSS JOIN LATERAL {leases_in}(c) lease WHERE c.group_id = $1::bigint
