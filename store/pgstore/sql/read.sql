-- Returns a page of a partition, including retained copies but not erased events. It must remain a single statement, so
-- that it can't miss an event that a trim is moving to the kept table.
-- Callers: Read in query.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM (
    (SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload FROM {events} e
     WHERE e.stream_id = $1::bigint AND e.partition = $2::integer AND e.sequence > $3::bigint AND e.payload IS NOT NULL
     ORDER BY e.sequence LIMIT $4::bigint)
    UNION ALL
    (SELECT k.sequence, k.ts, k.partition, k.id, k.key, k.type, k.metadata, k.payload FROM {kept} k
     WHERE k.stream_id = $1::bigint AND k.partition = $2::integer AND k.sequence > $3::bigint
     ORDER BY k.sequence LIMIT $4::bigint)
) e
ORDER BY e.sequence LIMIT $4::bigint
