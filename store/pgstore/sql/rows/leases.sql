SELECT c.partition, lease.sequence, lease.claim, lease.expires
FROM {cursors} c CROSS JOIN LATERAL {leases_in}(c) lease WHERE c.group_id = $1::bigint
