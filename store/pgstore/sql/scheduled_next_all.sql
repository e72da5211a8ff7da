-- Like scheduled_next.sql, but for up to $1 of the streams that have scheduled events. If it reaches that limit, the
-- caller falls back to scheduled_next.sql. The name is null for a deleted stream.
--
-- It is a skip scan of the index, so streams without scheduled events cost nothing. The scan runs backwards, because
-- a stream's dead rows usually have the earliest due times.
-- Callers: findAllScheduled in schedule_next.go.

WITH RECURSIVE used(id) AS (
    (SELECT w.stream_id FROM {scheduled} w WHERE w.due > '-infinity' ORDER BY w.stream_id DESC, w.due DESC LIMIT 1)
    UNION ALL
    SELECT n.stream_id
    FROM used u
    CROSS JOIN LATERAL (
        SELECT w.stream_id FROM {scheduled} w WHERE w.stream_id < u.id AND w.due > '-infinity' ORDER BY w.stream_id DESC, w.due DESC LIMIT 1
    ) n
), clock AS MATERIALIZED (SELECT coalesce($2::timestamptz, clock_timestamp()) AS now)
SELECT (SELECT s.name FROM {streams} s WHERE s.id = u.id),
       {next_due_by}(u.id, coalesce(clock.now + $3::bigint * interval '1 microsecond', 'infinity'))
FROM clock, (SELECT id FROM used LIMIT $1::bigint) u
UNION ALL
SELECT '', clock.now FROM clock
