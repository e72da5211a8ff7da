-- A faster fetch_due.sql for a few partitions; keep the two consistent. Each lookup scans the index backwards, to reach
-- the live row before the dead versions that an old snapshot retains.
-- Callers: queueLoad in ledger_storage.go.

SELECT l.partition, l.version, l.cursor, p.first, p.high, CASE WHEN l.version = ANY ($8::bigint[]) THEN NULL ELSE l.ledger END
FROM unnest($4::integer[]) AS n
CROSS JOIN LATERAL (SELECT * FROM {ledgers} l WHERE l.group_id = $2::bigint AND l.partition BETWEEN n AND n ORDER BY l.partition DESC LIMIT 1) l
CROSS JOIN LATERAL (SELECT * FROM {partitions} p WHERE p.stream_id = $1::bigint AND p.partition BETWEEN n AND n ORDER BY p.partition DESC LIMIT 1) p
CROSS JOIN (SELECT coalesce($3::bigint, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) + $5::bigint AS until) t
WHERE l.held <= t.until AND (l.due <= t.until OR $5::bigint = 0 AND l.cursor < p.high)
ORDER BY l.partition < $6::integer, l.partition
LIMIT $7::bigint
