UPDATE {groups}
SET config = CASE WHEN $3::text = 'none' THEN config ELSE config - 'max_per_key' END || jsonb_build_object('ordering', $3::text)
WHERE stream_id = $1::bigint AND name = $2::text
RETURNING id
