-- Returns the scheduled events after ($2, $3) that are due by $4. The page ends after $5 events, or with the event that
-- reaches $6 bytes. $7 is Go's zero time. Run scheduled_begin.sql first. append_scheduled.sql relies on the order.
-- Callers: Scheduled in schedule.go.

SELECT 0::bigint, coalesce(w.ts, $7::timestamptz), w.partition, w.id, w.key, w.type, w.metadata, w.payload, w.name, w.due, w.version
FROM (
    SELECT w.*, sum(w.bytes) OVER (ORDER BY w.due, w.version ROWS UNBOUNDED PRECEDING) - w.bytes AS before
    FROM {scheduled} w
    WHERE w.stream_id = $1::bigint AND (w.due, w.version) > ($2::timestamptz, $3::text) AND w.due <= $4::timestamptz AND w.due > '-infinity'
    ORDER BY w.due, w.version LIMIT $5::bigint
) w
WHERE w.before < $6::bigint
ORDER BY w.due, w.version
