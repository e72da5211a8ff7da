-- Checks a page of retained copies after a trim, and removes those that are neither open nor dead-lettered in any
-- group. It must look in the same places as trim_keep.sql, and must remain a single statement, or it could miss an
-- event that is changing state. See runPage for the parameters.
--
-- It returns the last position that it checked, and a JSON object that lists, by group name, the partitions in which a
-- copy's event is leased but has an acknowledgement note. The object is NULL if there are none.
-- Callers: removeKeptPage in kept.go.

WITH page AS MATERIALIZED (
    SELECT k.partition, k.sequence FROM {kept} k
    WHERE k.stream_id = $1::bigint AND (k.partition, k.sequence) > ($2::integer, $3::bigint)
    ORDER BY k.partition, k.sequence LIMIT $4::bigint
), candidates AS MATERIALIZED (
    SELECT p.partition, p.sequence FROM page p
    WHERE NOT EXISTS (
        SELECT FROM {groups} g JOIN {rejected} d ON d.group_id = g.id AND d.partition = p.partition AND d.sequence = p.sequence
        WHERE g.stream_id = $1::bigint AND g.name IS NOT NULL
        OFFSET 0
    ) AND NOT EXISTS (
        SELECT FROM {groups} g WHERE g.stream_id = $1::bigint AND g.name IS NOT NULL AND g.in_rows AND {is_open}(g.id, p.partition, p.sequence)
        OFFSET 0)
), progress AS MATERIALIZED (
    SELECT l.group_id, l.name, l.partition, x.set_id, x.runs
    FROM (
        SELECT l.group_id, g.name, l.partition, l.ledger FROM {groups} g JOIN {ledgers} l ON l.group_id = g.id
        WHERE g.stream_id = $1::bigint AND NOT g.in_rows AND EXISTS (
            SELECT FROM candidates c WHERE c.partition = l.partition AND c.sequence > l.frontier AND c.sequence <= l.cursor)
        OFFSET 0
    ) l
    CROSS JOIN LATERAL {split_ledger}(l.ledger) x
), open AS MATERIALIZED (
    SELECT l.group_id, l.name, l.partition, r.from_sequence, r.to_sequence, r.state
    FROM progress l CROSS JOIN LATERAL {ledger_runs}(l.runs) r
), noted AS (
    SELECT o.name, array_agg(DISTINCT o.partition ORDER BY o.partition) AS partitions
    FROM open o JOIN candidates c ON c.partition = o.partition AND c.sequence BETWEEN o.from_sequence AND o.to_sequence
    WHERE o.state = 'leased' AND EXISTS (
        SELECT FROM {acked} a WHERE a.group_id = o.group_id AND a.partition = o.partition AND a.sequence = c.sequence
        OFFSET 0)
    GROUP BY o.name
), finished AS MATERIALIZED (
    -- This is separate from the DELETE, where stale statistics could make the plan repeat it for every kept event.
    SELECT c.partition, c.sequence FROM candidates c
    WHERE NOT EXISTS (
        SELECT FROM open o WHERE o.partition = c.partition AND c.sequence BETWEEN o.from_sequence AND o.to_sequence
    ) AND NOT EXISTS (
        SELECT FROM progress l CROSS JOIN LATERAL {waiting_rows}(l.set_id, c.sequence, 1) w
        WHERE l.partition = c.partition AND w.first <= c.sequence)
), removed AS (
    DELETE FROM {kept} k USING finished f
    WHERE k.stream_id = $1::bigint AND k.partition = f.partition AND k.sequence = f.sequence
)
SELECT p.partition, p.sequence, (SELECT json_object_agg(n.name, n.partitions) FROM noted n)
FROM page p ORDER BY p.partition DESC, p.sequence DESC LIMIT 1
