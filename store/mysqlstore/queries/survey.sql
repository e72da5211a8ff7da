-- Counts the scheduled events of the streams with the names $1, for CountScheduledOf in survey.go. Dashboards and
-- metrics call that, so it must take no lock, and stay one statement for many streams. count-scheduled in schedule.sql
-- must count alike.

-- name: count-scheduled-of
SELECT s.name, (SELECT COUNT(*) FROM {scheduled} w WHERE w.stream_id = s.id) FROM {streams} s WHERE s.name IN ($1);
