-- $4 is the number of dead letters that count for the time of the last one.
SELECT g.stream_id, g.id, g.name, g.config, g.created_at, g.seen_at, l.partition, l.cursor, l.ledger, p.first, p.high,
       coalesce($3::bigint, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint),
       e.ts, coalesce(c.letters, 0),
       (SELECT max(d.rejected_at) FROM (
            SELECT d.rejected_at FROM {rejected} d WHERE c.letters > 0 AND d.group_id = l.group_id AND d.partition = l.partition
            ORDER BY d.sequence DESC LIMIT $4::integer) d)
FROM {groups} g
JOIN {ledgers} l ON l.group_id = g.id
JOIN {partitions} p ON p.stream_id = g.stream_id AND p.partition = l.partition
LEFT JOIN {rejected_counts} c ON c.group_id = l.group_id AND c.partition = l.partition
CROSS JOIN LATERAL (SELECT greatest(l.frontier + 1, CASE WHEN l.frontier = l.cursor THEN p.first END) AS sequence) oldest
LEFT JOIN LATERAL (
    SELECT e.ts FROM {events} e
    WHERE e.stream_id = g.stream_id AND e.partition = l.partition AND e.sequence BETWEEN oldest.sequence AND oldest.sequence
    ORDER BY e.sequence LIMIT 1 -- see read_each.sql
) e ON true
WHERE g.stream_id = ANY ($1::bigint[]) AND g.name IS NOT NULL AND ($2::text[] IS NULL OR g.name = ANY ($2::text[]))
ORDER BY g.stream_id, g.name, l.partition
