-- Records the leases that remain after take.sql, in the same transaction. A handler with an old snapshot can commit
-- only if its lease is listed. A missing row causes a redelivery, but an extra row would let two handlers commit.
-- Callers: queueSurvivors in ledger_survivors.go.

INSERT INTO {survivors} (group_id, partition, sequence, claim)
SELECT $1::bigint, $2::integer, generate_series(r.first, r.last), r.claim
FROM unnest($3::bigint[], $4::bigint[], $5::bigint[]) AS r(first, last, claim)
ON CONFLICT DO NOTHING -- if somebody has removed the trigger reset_survivors, the group must still work
