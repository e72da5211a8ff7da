-- The transaction must have its ID before the event gets its serial; see raise_moved.
INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload)
SELECT s.id, $3::timestamptz, $4::integer, $5::text, $6::text, $7::text, $8::text::jsonb, $9::text::jsonb
FROM {streams} s
WHERE s.name = $1::text AND $2::integer IN (0, s.partitions) AND pg_current_xact_id() IS NOT NULL
  AND NOT {has_conflict}(s.id, $4::integer, $5::text, $6::text, $7::text, $9::text::jsonb)
