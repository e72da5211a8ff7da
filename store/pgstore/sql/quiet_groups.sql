-- Returns the groups that have finished all their events. Those groups are then rarely polled, so when in doubt, leave
-- a group out. Run lookups_begin.sql first.
-- Callers: FindQuiet in quiet.go.

SELECT n.stream, n.name
FROM unnest($1::text[], $2::text[]) AS n(stream, name)
CROSS JOIN LATERAL (
    SELECT s.id AS stream_id, g.id
    FROM {streams} s JOIN {groups} g ON g.stream_id = s.id AND g.name = n.name WHERE s.name = n.stream OFFSET 0
) g
WHERE NOT EXISTS (SELECT FROM {ledgers} WHERE false FOR UPDATE) -- fails on a former primary, where all groups would stay quiet
  AND NOT {has_pending}(g.stream_id)
  AND NOT EXISTS (
    SELECT FROM {cursors} c CROSS JOIN LATERAL {find_partition}(g.stream_id, c.partition) p
    WHERE c.group_id = g.id AND (c.cursor < p.last_sequence OR c.queued_count > 0 OR c.sweep_at IS NOT NULL AND {has_leases}(c))
    OFFSET 0)
