-- Like query.sql, for a query by time that is limited to one range per partition. The caller replaces the named
-- parameters with numbered ones.
-- Callers: chooseSource in query.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM unnest($partitions::integer[], $firsts::bigint[], $lasts::bigint[]) AS r(partition, first, last)
CROSS JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $stream::bigint AND e.partition = r.partition AND e.sequence BETWEEN r.first AND r.last
    ORDER BY e.sequence LIMIT r.last - r.first + 1
) e
