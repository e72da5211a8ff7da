-- Notes that some groups have a consumer now. GroupInfo.Idle follows from seen_at, and so does the decision of a trim
-- that a group is abandoned. Each process repeats it once a minute, so it skips locked groups.
-- Callers: KeepAlive in groups.go.

UPDATE {groups} SET seen_at = coalesce(to_timestamp($3::bigint / 1000000) + ($3::bigint % 1000000) * interval '1 microsecond', clock_timestamp())
WHERE id = ANY (ARRAY(
    SELECT g.id
    FROM unnest($1::text[], $2::text[]) AS n(stream, name)
    JOIN {streams} s ON s.name = n.stream
    JOIN {groups} g ON g.stream_id = s.id AND g.name = n.name
    FOR NO KEY UPDATE OF g SKIP LOCKED))
