-- Locks the partitions $2 in the given order, appends events to them, and returns each one's previous last sequence. $3
-- has the number of events for each partition, and $12 numbers the events within their partition. If $4 is true and the
-- stream has events in the pending table, nothing is stored or returned. A duplicate ID must fail on the unique index.
-- Callers: queueWrite in append_write.go.

WITH counted AS MATERIALIZED (
    SELECT c.partition, {advance_partition}($1::bigint, c.partition, c.events) AS log
    FROM unnest($2::integer[], $3::bigint[]) AS c(partition, events)
    WHERE NOT ($4::boolean AND {has_pending}($1::bigint))
), inserted AS (
    INSERT INTO {events} (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
    SELECT $1::bigint, (c.log).last + i.number, i.ts, i.partition, i.id, i.key, i.type, i.metadata::jsonb, i.payload::jsonb, (c.log).indexed_stream
    FROM unnest($5::timestamptz[], $6::integer[], $7::text[], $8::text[], $9::text[], $10::text[], $11::text[], $12::bigint[])
         AS i(ts, partition, id, key, type, metadata, payload, number)
    JOIN counted c ON c.partition = i.partition
)
SELECT partition, (log).last FROM counted
