SELECT g.stream_id, g.name, l.partition
FROM {groups} g JOIN {ledgers} l ON l.group_id = g.id
WHERE g.stream_id = ANY ($1::bigint[]) AND g.name IS NOT NULL AND ($2::text[] IS NULL OR g.name = ANY ($2::text[])) AND EXISTS (
    SELECT FROM {acked} a
    WHERE a.group_id = l.group_id AND a.partition = l.partition AND a.sequence > l.frontier AND a.sequence <= l.cursor)
ORDER BY g.name, l.partition
