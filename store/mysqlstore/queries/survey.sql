-- name: count-scheduled-of
SELECT s.name, (SELECT COUNT(*) FROM {scheduled} w WHERE w.stream_id = s.id) FROM {streams} s WHERE s.name IN ($1);
