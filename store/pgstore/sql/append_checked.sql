-- Like append.sql, with two additions. It can take its events from append_stage.sql, by their serials in $13. It also
-- stores nothing if a partition has events after its expected sequence in $14 (-1 means any); if $15 is a key, only
-- events with that key count. It must follow append_lock.sql, so that it sees the events of all earlier writers.
-- Callers: queueCheckedWrite in append_write.go.

WITH wanted AS (
    SELECT * FROM unnest($2::integer[], $3::bigint[], $14::bigint[]) AS c(partition, events, expected)
), unexpected AS (
    SELECT FROM wanted c CROSS JOIN LATERAL {find_partition}($1::bigint, c.partition) p
    WHERE c.expected >= 0 AND p.last_sequence <> c.expected AND (p.last_sequence < c.expected OR $15::text = '' OR (
        SELECT e.sequence FROM {events} e
        WHERE e.stream_id = $1::bigint AND e.partition = c.partition AND e.sequence > c.expected AND e.key = $15::text
        ORDER BY e.sequence LIMIT 1) IS NOT NULL)
), counted AS MATERIALIZED (
    SELECT c.partition, {advance_partition}($1::bigint, c.partition, c.events) AS log
    FROM wanted c
    WHERE NOT ($4::boolean AND {has_pending}($1::bigint)) AND NOT EXISTS (SELECT FROM unexpected)
), input AS (
    SELECT i.ts, i.partition, i.id, i.key, i.type, i.metadata::jsonb, i.payload::jsonb, i.number
    FROM unnest($5::timestamptz[], $6::integer[], $7::text[], $8::text[], $9::text[], $10::text[], $11::text[], $12::bigint[])
         AS i(ts, partition, id, key, type, metadata, payload, number)
    WHERE i.id IS NOT NULL
    UNION ALL
    SELECT w.ts, w.partition, w.id, w.key, w.type, w.metadata, w.payload, i.number
    FROM unnest($13::bigint[], $12::bigint[]) AS i(serial, number)
    CROSS JOIN LATERAL (SELECT * FROM {pending} w WHERE w.stream_id = $1::bigint AND w.serial = i.serial LIMIT 1) w
), inserted AS (
    INSERT INTO {events} (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
    SELECT $1::bigint, (c.log).last + i.number, i.ts, i.partition, i.id, i.key, i.type, i.metadata, i.payload, (c.log).indexed_stream
    FROM input i JOIN counted c ON c.partition = i.partition
)
SELECT partition, (log).last FROM counted
