-- Returns the events that the log has under the given IDs, even if they are erased. An append compares them with its
-- own, and leaves the duplicates out. It takes no lock: the unique index refuses an ID that arrives later.
-- Callers: queueFindExisting in append.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM unnest($2::integer[], $3::text[]) AS wanted(partition, id)
CROSS JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $1::bigint AND e.partition = wanted.partition AND e.id BETWEEN wanted.id AND wanted.id
    ORDER BY e.id LIMIT 1
) e
