-- Counts the scheduled events of many streams, omitting those that don't exist. Run lookups_begin.sql first, and keep
-- it consistent with scheduled_count.sql.
-- Callers: CountScheduledOf in survey.go.

SELECT s.name, (SELECT count(*) FROM {scheduled} w WHERE w.stream_id = s.id) FROM {streams} s WHERE s.name = ANY ($1::text[])
