-- Writes a ledger if it still has the version $3, and returns no row after a conflict. The parameters come from
-- listUpdateArguments, and update_unlocked.sql must set the same columns. Only earlier releases use the tail column.
-- Callers: queueWrite in ledger_write.go, also for an erasure and a switch.

UPDATE {ledgers} SET version = $4::bigint, cursor = $5::bigint, frontier = $6::bigint, due = $7::bigint, held = $8::bigint,
                     ledger = $9::bytea, leases = nullif($10::text, '')::int8multirange, tail = NULL
WHERE version = $3::bigint AND group_id + 0 = $1::bigint AND partition + 0 = $2::integer
  AND ctid = ( -- scan the index backwards to skip dead row versions
    SELECT l.ctid FROM {ledgers} l WHERE l.group_id = $1::bigint AND l.partition BETWEEN $2::integer AND $2::integer ORDER BY l.partition DESC LIMIT 1)
RETURNING partition
