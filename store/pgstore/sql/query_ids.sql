-- Like query.sql, for a list of IDs in one partition. With "id = ANY" and stale statistics, PostgreSQL would read the
-- whole partition instead. The caller replaces the named parameters with numbered ones.
-- Callers: chooseSpanSource in query.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM unnest($ids::text[]) AS wanted(id)
CROSS JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $stream::bigint AND e.partition = $partition::integer AND e.id BETWEEN wanted.id AND wanted.id
    ORDER BY e.id LIMIT 1
) e
