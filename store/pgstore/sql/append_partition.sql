-- Locks a partition, appends $3 events, and returns the previous last sequence. If $4 is true and the stream has events
-- in the pending table, nothing is stored or returned. A key or type that all events share is passed once, in $8 or
-- $10. A duplicate ID must fail on the unique index.
-- Callers: queueWrite in append_write.go.

WITH counted AS MATERIALIZED (
    SELECT $2::integer AS partition, {advance_partition}($1::bigint, $2::integer, $3::bigint) AS log
    WHERE NOT ($4::boolean AND {has_pending}($1::bigint))
), inserted AS (
    INSERT INTO {events} (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
    SELECT $1::bigint, (c.log).last + i.number, i.ts, c.partition, i.id, coalesce(i.key, $8::text), coalesce(i.type, $10::text),
           i.metadata::jsonb, i.payload::jsonb, (c.log).indexed_stream
    FROM counted c
    CROSS JOIN unnest($5::timestamptz[], $6::text[], $7::text[], $9::text[], $11::text[], $12::text[])
         WITH ORDINALITY AS i(ts, id, key, type, metadata, payload, number)
)
SELECT partition, (log).last FROM counted
