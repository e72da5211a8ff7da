SELECT g.id, g.config, g.created_at FROM {groups} g WHERE g.stream_id = $1::bigint AND g.name = $2::text
