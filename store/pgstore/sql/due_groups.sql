-- Polls all of a process's idle groups, and returns those for which a fetch may find something. A false positive costs
-- one fetch, but a false negative leaves events waiting. Deleted groups are included, so that their fetches report the
-- error.
--
-- New events are ignored for a group with is_served, because notifications already wake its consumers for them.
-- Callers: FindDue in quiet.go.

SELECT n.stream, n.name
FROM unnest($1::text[], $2::text[], $4::boolean[]) AS n(stream, name, is_served)
CROSS JOIN (SELECT {store_time}($3::bigint) AS now) t
LEFT JOIN {streams} s ON s.name = n.stream
LEFT JOIN {groups} g ON g.stream_id = s.id AND g.name = n.name
WHERE g.id IS NULL
   OR EXISTS (SELECT FROM {ledgers} WHERE false FOR UPDATE) -- fails on a former primary, where nothing would ever be due
   OR NOT n.is_served AND {has_pending}(s.id)
   OR coalesce((g.config ->> 'paused_until')::bigint, 0) <= t.now
  AND CASE WHEN n.is_served THEN {has_due_open}(s.id, g.id, g.config ->> 'ordering', s.partitions, t.now)
           ELSE {is_due}(s.id, g.id, g.config ->> 'ordering', s.partitions, t.now) END
