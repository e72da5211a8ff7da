-- Counts the scheduled events of a stream, without a lock. No row means that the stream does not exist.
-- scheduled_counts.sql must count alike.
-- Callers: CountScheduled in schedule.go.

SELECT (SELECT count(*) FROM {scheduled} w WHERE w.stream_id = s.id) FROM {streams} s WHERE s.name = $1::text
