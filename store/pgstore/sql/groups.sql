SELECT g.id, g.name, g.config, g.created_at, g.seen_at, l.partition, l.cursor, l.ledger, p.first, p.high,
       coalesce($3::bigint, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint),
       e.ts, (SELECT count(*) FROM {rejected} d WHERE d.group_id = l.group_id AND d.partition = l.partition)
FROM {groups} g
JOIN {ledgers} l ON l.group_id = g.id
JOIN {partitions} p ON p.stream_id = g.stream_id AND p.partition = l.partition
LEFT JOIN {events} e ON e.stream_id = g.stream_id AND e.partition = l.partition AND e.sequence = greatest(l.frontier + 1, CASE WHEN l.frontier = l.cursor THEN p.first END)
WHERE g.stream_id = $1::bigint AND ($2::text[] IS NULL OR g.name = ANY ($2::text[]))
ORDER BY g.name, l.partition
