-- Counts the scheduled events of the streams named in $1, for survey.go. Dashboards and metrics run this, so it must
-- take no locks and remain a single statement. It must agree with count-scheduled in schedule.sql.

-- name: count-scheduled-of
SELECT s.name, (SELECT COUNT(*) FROM {scheduled} w WHERE w.stream_id = s.id) FROM {streams} s WHERE s.name IN ($1);
