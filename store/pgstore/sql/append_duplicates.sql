-- One lookup for each event. BETWEEN and ORDER BY leave only the index of IDs, even with old statistics.
SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM unnest($2::integer[], $3::text[]) AS wanted(partition, id)
CROSS JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $1::bigint AND e.partition = wanted.partition AND e.id BETWEEN wanted.id AND wanted.id
    ORDER BY e.id LIMIT 1
) e
