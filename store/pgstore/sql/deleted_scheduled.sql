-- Removes up to $1 scheduled events of deleted streams, which a user's transaction can commit even after the deletion.
-- It finds those streams as scheduled_next_all.sql does. The caller repeats it until it deletes fewer than $1 rows.
-- Callers: queueRemoveScheduled in schedule.go.

WITH RECURSIVE used(id) AS (
    (SELECT w.stream_id FROM {scheduled} w WHERE w.due > '-infinity' ORDER BY w.stream_id DESC, w.due DESC LIMIT 1)
    UNION ALL
    SELECT (SELECT w.stream_id FROM {scheduled} w WHERE w.stream_id < u.id AND w.due > '-infinity' ORDER BY w.stream_id DESC, w.due DESC LIMIT 1)
    FROM used u WHERE u.id IS NOT NULL
), gone AS MATERIALIZED (
    SELECT u.id FROM used u WHERE u.id IS NOT NULL AND NOT EXISTS (SELECT FROM {streams} s WHERE s.id = u.id AND s.name IS NOT NULL)
)
DELETE FROM {scheduled} WHERE ctid = ANY (ARRAY(
    SELECT w.ctid FROM gone g CROSS JOIN LATERAL (SELECT w.ctid FROM {scheduled} w WHERE w.stream_id = g.id FOR UPDATE SKIP LOCKED) w
    LIMIT $1::bigint))
  AND stream_id + 0 = ANY (ARRAY(SELECT g.id FROM gone g))
