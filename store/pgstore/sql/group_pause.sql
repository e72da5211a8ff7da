UPDATE {groups} SET config = (config - 'paused' - 'paused_until') || $3::text::jsonb
WHERE stream_id = $1::bigint AND name = $2::text
RETURNING id
