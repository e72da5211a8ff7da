-- Removes up to $1 scheduled events of streams that are deleted or gone: your transaction can commit them after the
-- deletion. The caller repeats it while it deletes $1 rows. It jumps from stream to stream in the index.
-- Callers: queueRemoveScheduled in schedule.go.

WITH RECURSIVE used(id) AS (
    (SELECT w.stream_id FROM {scheduled} w ORDER BY w.stream_id LIMIT 1)
    UNION ALL
    SELECT (SELECT w.stream_id FROM {scheduled} w WHERE w.stream_id > u.id ORDER BY w.stream_id LIMIT 1) FROM used u WHERE u.id IS NOT NULL
), gone AS MATERIALIZED (
    SELECT u.id FROM used u WHERE u.id IS NOT NULL AND NOT EXISTS (SELECT FROM {streams} s WHERE s.id = u.id AND s.name IS NOT NULL)
)
DELETE FROM {scheduled} WHERE ctid = ANY (ARRAY(
    SELECT w.ctid FROM gone g CROSS JOIN LATERAL (SELECT w.ctid FROM {scheduled} w WHERE w.stream_id = g.id FOR UPDATE SKIP LOCKED) w
    LIMIT $1::bigint))
  AND stream_id + 0 = ANY (ARRAY(SELECT g.id FROM gone g))
