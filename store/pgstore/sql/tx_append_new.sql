-- Like tx_append_one.sql, with the same parameters, for an ID that Rheo has just generated and that therefore can't
-- conflict. It is a separate statement because PostgreSQL prepares a call to has_conflict even if it is never reached.
--
-- The transaction must be assigned its ID before the event gets its serial; see raise_moved.
-- Callers: appendOne in tx_append.go.

INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload, new_id)
SELECT s.id, $4::timestamptz, $5::integer, $6::text, $7::text, $8::text, $9::text::jsonb, $10::jsonb, true
FROM {streams} s
WHERE s.ctid = $1::tid AND s.name = $2::text AND $3::integer IN (0, s.partitions) AND pg_current_xact_id() IS NOT NULL
