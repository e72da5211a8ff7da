-- Creates a group with the random ID $7, and its rows in ledgers and cursors. The group starts after the sequences in
-- $6. If no rows are inserted, the group already exists or the stream is gone. It follows trim_await_new_group.sql in
-- the same transaction.
-- Callers: ensureGroup in groups.go.

WITH created AS (
    INSERT INTO {groups} (id, stream_id, name, config, created_at, seen_at) OVERRIDING SYSTEM VALUE
    SELECT $7::bigint, s.id, $3::text, $4::text::jsonb, t.now, t.now
    FROM {streams} s
    CROSS JOIN (
        SELECT coalesce(to_timestamp($5::bigint / 1000000) + ($5::bigint % 1000000) * interval '1 microsecond', clock_timestamp()) AS now
    ) t
    WHERE s.id = $1::bigint AND s.name = $2::text
      AND NOT EXISTS (SELECT FROM {groups} g WHERE g.stream_id = s.id AND g.name = $3::text) -- ON CONFLICT would wait for an open update
    ON CONFLICT DO NOTHING
    RETURNING id, (config ->> 'ordering' = 'key') IS TRUE AS has_key_order
), started AS (
    INSERT INTO {cursors} (group_id, partition, cursor, has_key_order)
    SELECT created.id, p.partition, greatest(a.sequence, p.first - 1), created.has_key_order
    FROM created, unnest($6::bigint[]) WITH ORDINALITY AS a(sequence, number)
    JOIN {partitions} p ON p.stream_id = $1::bigint AND p.partition = a.number - 1
    RETURNING group_id, partition
)
INSERT INTO {ledgers} (group_id, partition) SELECT group_id, partition FROM started
