-- Stages one event in the user's transaction, without a notification. $1 is the ctid at which tx_append.sql last found
-- the stream's row. If nothing is inserted, the caller falls back to that statement. tx_append_new.sql has the same
-- parameters.
--
-- The transaction must be assigned its ID before the event gets its serial; see raise_moved.
-- Callers: appendOne in tx_append.go.

INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload)
SELECT s.id, $4::timestamptz, $5::integer, $6::text, $7::text, $8::text, $9::text::jsonb, $10::jsonb
FROM {streams} s
WHERE s.ctid = $1::tid AND s.name = $2::text AND $3::integer IN (0, s.partitions) AND pg_current_xact_id() IS NOT NULL
  AND NOT {has_conflict}(s.id, $5::integer, $6::text, $7::text, $8::text, $10::jsonb)
