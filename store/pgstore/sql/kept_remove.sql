-- Checks a page of retained copies after a trim, and removes those that are neither open nor dead-lettered in any
-- group. It must look in the same places as trim_keep.sql, and must remain a single statement, or it could miss an
-- event that is changing state. See runPage for the parameters and result.
-- Callers: removeKept in kept.go.

WITH page AS MATERIALIZED (
    SELECT k.partition, k.sequence FROM {kept} k
    WHERE k.stream_id = $1::bigint AND (k.partition, k.sequence) > ($2::integer, $3::bigint)
    ORDER BY k.partition, k.sequence LIMIT $4::bigint
), finished AS MATERIALIZED (
    -- This is separate from the DELETE, where stale statistics could make the plan repeat it for every kept event.
    SELECT p.partition, p.sequence FROM page p
    WHERE NOT EXISTS (
        SELECT FROM {groups} g JOIN {rejected} d ON d.group_id = g.id AND d.partition = p.partition AND d.sequence = p.sequence
        WHERE g.stream_id = $1::bigint AND g.name IS NOT NULL
        OFFSET 0
    ) AND NOT EXISTS (
        SELECT FROM {groups} g WHERE g.stream_id = $1::bigint AND g.name IS NOT NULL AND {is_open}(g.id, p.partition, p.sequence)
        OFFSET 0)
), removed AS (
    DELETE FROM {kept} k USING finished f
    WHERE k.stream_id = $1::bigint AND k.partition = f.partition AND k.sequence = f.sequence
)
SELECT p.partition, p.sequence FROM page p ORDER BY p.partition DESC, p.sequence DESC LIMIT 1
