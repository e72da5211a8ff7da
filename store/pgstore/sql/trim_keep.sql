-- Copies the events that groups still need to the kept table, before trim_events.sql removes them from the log. Those
-- are the dead letters and the open events. It runs under the trim lock, and must remain a single statement, or it
-- could miss an event that is changing state. kept_remove.sql must look in the same places.
-- Callers: queueTrim in trim.go.

WITH ranges AS MATERIALIZED (
    SELECT * FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS r(partition, first, last)
), needed AS (
    SELECT r.partition, d.sequence
    FROM {groups} g
    CROSS JOIN ranges r
    CROSS JOIN LATERAL (
        SELECT d.sequence FROM {rejected} d
        WHERE d.group_id = g.id AND d.partition = r.partition AND d.sequence BETWEEN r.first AND r.last
        OFFSET 0
    ) d
    WHERE g.stream_id = $1::bigint
    UNION
    SELECT r.partition, o.sequence
    FROM {groups} g
    CROSS JOIN ranges r
    CROSS JOIN LATERAL {find_cursor}(g.id, r.partition) c
    CROSS JOIN LATERAL (SELECT * FROM {open_between}(c, r.first, r.last) OFFSET 0) o
    WHERE g.stream_id = $1::bigint
)
INSERT INTO {kept} (stream_id, sequence, ts, partition, id, key, type, metadata, payload)
SELECT e.stream_id, e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM needed d
CROSS JOIN LATERAL (
    SELECT e.* FROM {events} e
    WHERE e.stream_id = $1::bigint AND e.partition = d.partition AND e.sequence = d.sequence AND e.payload IS NOT NULL
    FOR UPDATE
) e
ON CONFLICT (stream_id, partition, sequence) DO NOTHING
