-- The statements of periodic.go. read.sql explains the placeholders.

-- name: list_occurrences
-- The events that may be occurrences. A delayed job is scheduled under its ID.
SELECT name, version, id, {:scheduled_content} FROM {scheduled}
WHERE stream_id = (SELECT id FROM {streams} WHERE name = $1) AND name <> id AND id LIKE '%/____-__-__T%'

-- name: scheduled_content_postgres
key, type, COALESCE((extract(epoch FROM ts) * 1000000)::bigint, 0), COALESCE(metadata::text, ''), payload::text

-- name: scheduled_content_mysql
event_key, type, ts, COALESCE(metadata, ''), payload

-- name: scheduled_content_sqlite
key, type, timestamp, COALESCE(metadata, ''), payload

-- name: find_last_run
-- The last occurrence with an ID from $1 to $2 that was due by $7.
SELECT {:state} FROM {table} {use PRIMARY}
WHERE id >= $1 AND id < $2 AND (stream_id = $3 OR queue_id = $3) AND consumer_group = $4 AND type = $5 AND job_key = $6 AND run_at <= $7
ORDER BY id DESC LIMIT 1
