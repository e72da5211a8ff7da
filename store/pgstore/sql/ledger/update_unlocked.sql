-- Like update.sql, but never waits for a lock. It also checks the caller's assumptions: that the group's config is $11,
-- and that the log reaches the sequence $12. No row means a conflict.
-- Callers: Swap in ledger_write.go.

UPDATE {ledgers} SET version = $4::bigint, cursor = $5::bigint, frontier = $6::bigint, due = $7::bigint, held = $8::bigint,
                     ledger = $9::bytea, leases = nullif($10::text, '')::int8multirange, tail = NULL
WHERE version = $3::bigint AND group_id + 0 = $1::bigint AND partition + 0 = $2::integer
  AND ctid = ( -- scan the index backwards to skip dead row versions
    SELECT l.ctid FROM {ledgers} l
    WHERE l.group_id = $1::bigint AND l.partition BETWEEN $2::integer AND $2::integer AND l.version = $3::bigint
    ORDER BY l.partition DESC LIMIT 1 FOR UPDATE SKIP LOCKED)
  AND (SELECT g.config::text FROM {groups} g WHERE g.id = $1::bigint) = $11::text
  -- The first SELECT hides $12 from the planner, which would otherwise prefer a custom plan and replan every call.
  AND ((SELECT $12::bigint) = 0 OR $12::bigint <= (SELECT p.high FROM {partitions} p WHERE p.stream_id = $13::bigint AND p.partition = $2::integer))
RETURNING partition
