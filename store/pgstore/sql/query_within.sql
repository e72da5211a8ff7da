-- The beginning of a query by time, in one range of each of some partitions. The caller numbers the named parameters.
-- queueStatement adds WHERE, ORDER BY and LIMIT, whose conditions (query_where.go) need the alias e.
-- Callers: chooseSource in query.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM unnest($partitions::integer[], $firsts::bigint[], $lasts::bigint[]) AS r(partition, first, last)
CROSS JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $stream::bigint AND e.partition = r.partition AND e.sequence BETWEEN r.first AND r.last
    ORDER BY e.sequence LIMIT r.last - r.first + 1
) e
