-- Returns the earliest due time for up to $1 streams that have scheduled events. If it reaches that limit, the caller
-- falls back to scheduled_next.sql. The name is null for a deleted stream.
--
-- It is a skip scan of the index, so streams without scheduled events cost nothing.
-- Callers: findAllScheduled in schedule.go.

WITH RECURSIVE firsts AS (
    (SELECT w.stream_id, w.due FROM {scheduled} w WHERE w.due > '-infinity' ORDER BY w.stream_id, w.due LIMIT 1)
    UNION ALL
    SELECT n.stream_id, n.due
    FROM firsts f
    CROSS JOIN LATERAL (
        SELECT w.stream_id, w.due FROM {scheduled} w WHERE w.stream_id > f.stream_id AND w.due > '-infinity' ORDER BY w.stream_id, w.due LIMIT 1
    ) n
)
SELECT (SELECT s.name FROM {streams} s WHERE s.id = f.stream_id), f.due FROM firsts f LIMIT $1::bigint
