SELECT progress.partition, lease.sequence FROM {cursors} progress CROSS JOIN LATERAL {leases_in}(progress) lease
WHERE progress.group_id = $1::bigint AND lease.claim = $2::bigint
