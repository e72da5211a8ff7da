-- Returns the erased events in a range of a partition, which read.sql leaves out.
-- Callers: ReadErased in erased.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload FROM {events} e
WHERE e.stream_id = $1::bigint AND e.partition = $2::integer AND e.sequence > $3::bigint AND e.sequence <= $4::bigint AND e.payload IS NULL
ORDER BY e.sequence
