-- Returns the stored events with the given IDs, including erased ones, so that an append can leave out its duplicates.
-- It needs no lock, because the unique index rejects any ID that is stored in the meantime.
-- Callers: queueFindExisting in append.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM unnest($2::integer[], $3::text[]) AS wanted(partition, id)
CROSS JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $1::bigint AND e.partition = wanted.partition AND e.id BETWEEN wanted.id AND wanted.id
    ORDER BY e.id LIMIT 1
) e
