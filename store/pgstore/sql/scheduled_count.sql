-- Counts a stream's scheduled events, or returns no row if the stream doesn't exist. Keep it consistent with
-- scheduled_counts.sql.
-- Callers: CountScheduled in schedule.go.

SELECT (SELECT count(*) FROM {scheduled} w WHERE w.stream_id = s.id) FROM {streams} s WHERE s.name = $1::text
