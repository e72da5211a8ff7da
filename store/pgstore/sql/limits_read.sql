SELECT l.id, l.version, l.expires, l.value FROM {limits} l WHERE l.group_id = $1::bigint AND l.id = ANY ($2::bigint[])
