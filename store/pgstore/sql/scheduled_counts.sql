-- Counts the scheduled events of many streams, for dashboards and metrics, and leaves out missing streams. It follows
-- lookups_begin.sql. scheduled_count.sql must count alike.
-- Callers: CountScheduledOf in survey.go.

SELECT s.name, (SELECT count(*) FROM {scheduled} w WHERE w.stream_id = s.id) FROM {streams} s WHERE s.name = ANY ($1::text[])
