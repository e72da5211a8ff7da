-- Uploads one piece of a large append to the pending table, and returns the serials in event order. append_checked.sql
-- and append_unstage.sql follow in the same transaction, so no other transaction sees these rows.
-- Callers: stageEvents in append_write.go.

WITH staged AS (
    INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload, new_id)
    SELECT $1::bigint, i.ts, i.partition, i.id, i.key, i.type, i.metadata::jsonb, i.payload::jsonb, true
    FROM unnest($2::timestamptz[], $3::integer[], $4::text[], $5::text[], $6::text[], $7::text[], $8::text[])
         WITH ORDINALITY AS i(ts, partition, id, key, type, metadata, payload, number)
    ORDER BY i.number
    RETURNING serial
)
SELECT serial FROM staged ORDER BY serial
