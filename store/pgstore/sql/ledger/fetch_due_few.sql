-- The poll of a fetch in a few partitions: returns up to $7 ledgers that have work, from the partition $6 on, without a
-- lock. It omits the bytes of the versions $8, which the process has cached. It looks each row up from the end of the
-- index, where it is while an old snapshot keeps its versions. $5 is delivery.Due.Ahead.
--
-- The statements fetch_due, fetch_due_few, fetch_unlocked and fetch_wait must agree in their first five parameters,
-- their columns (reply.readRows), and their condition for work.
-- Callers: queueLoad in ledger_storage.go.

SELECT l.partition, l.version, l.cursor, p.first, p.high, CASE WHEN l.version = ANY ($8::bigint[]) THEN NULL ELSE l.ledger END
FROM unnest($4::integer[]) AS n
CROSS JOIN LATERAL (SELECT * FROM {ledgers} l WHERE l.group_id = $2::bigint AND l.partition BETWEEN n AND n ORDER BY l.partition DESC LIMIT 1) l
CROSS JOIN LATERAL (SELECT * FROM {partitions} p WHERE p.stream_id = $1::bigint AND p.partition BETWEEN n AND n ORDER BY p.partition DESC LIMIT 1) p
CROSS JOIN (SELECT coalesce($3::bigint, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) + $5::bigint AS until) t
WHERE l.held <= t.until AND (l.due <= t.until OR $5::bigint = 0 AND l.cursor < p.high)
ORDER BY l.partition < $6::integer, l.partition
LIMIT $7::bigint
