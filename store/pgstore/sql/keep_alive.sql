-- Records that the groups currently have a consumer. seen_at determines GroupInfo.Idle, and whether a trim treats a
-- group as abandoned. Locked groups can be skipped, because every process repeats this once a minute.
-- Callers: KeepAlive in groups.go.

UPDATE {groups} SET seen_at = coalesce(to_timestamp($3::bigint / 1000000) + ($3::bigint % 1000000) * interval '1 microsecond', clock_timestamp())
WHERE id = ANY (ARRAY(
    SELECT g.id
    FROM unnest($1::text[], $2::text[]) AS n(stream, name)
    JOIN {streams} s ON s.name = n.stream
    JOIN {groups} g ON g.stream_id = s.id AND g.name = n.name
    FOR NO KEY UPDATE OF g SKIP LOCKED))
