-- Like query.sql, for some IDs in one partition. Rheo gives the arguments their numbers.
-- With "id = ANY" and old statistics, PostgreSQL reads the whole partition in the order of the result.
SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM unnest($ids::text[]) AS wanted(id)
CROSS JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $stream::bigint AND e.partition = $partition::integer AND e.id BETWEEN wanted.id AND wanted.id
    ORDER BY e.id LIMIT 1
) e
