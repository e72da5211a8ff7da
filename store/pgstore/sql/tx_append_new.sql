-- This is tx_append_one for an ID that Rheo has just made. PostgreSQL prepares a call of has_conflict even if it is never reached.
INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload, new_id)
SELECT s.id, $3::timestamptz, $4::integer, $5::text, $6::text, $7::text, $8::text::jsonb, $9::text::jsonb, true
FROM {streams} s
WHERE s.name = $1::text AND $2::integer IN (0, s.partitions) AND pg_current_xact_id() IS NOT NULL
