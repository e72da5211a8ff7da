SELECT l.id, l.version, l.expires, l.value FROM {limits} l WHERE l.group_id = $1::bigint AND l.expires >= 0 ORDER BY l.expires DESC LIMIT $2::bigint
