-- Creates a stream with the random ID $5, and its partitions. If no rows are inserted, the name or ID is taken. Appends
-- copy indexed_stream to each event, and a non-null value adds the event to the key index.
-- Callers: EnsureStream in streams.go.

WITH created AS (
    INSERT INTO {streams} (id, name, partitions, config, created_at) OVERRIDING SYSTEM VALUE
    SELECT $5::bigint, $1::text, $2::integer, $3::text::jsonb,
           coalesce(to_timestamp($4::bigint / 1000000) + ($4::bigint % 1000000) * interval '1 microsecond', clock_timestamp())
    WHERE NOT EXISTS (SELECT FROM {streams} s WHERE s.name = $1::text) -- ON CONFLICT would wait for an open update
    ON CONFLICT DO NOTHING
    RETURNING id, CASE WHEN (config ->> 'index_keys')::boolean THEN id END AS indexed_stream
)
INSERT INTO {partitions} (stream_id, partition, indexed_stream)
SELECT created.id, n, created.indexed_stream FROM created, generate_series(0, $2::integer - 1) AS n
