-- Removes the low-water mark of a stream (the table moved) if it hides a staged event from the mover. That happens
-- after the sequence of the serials was set back, as on a logical replica. Removing a mark is always safe. It runs in a
-- transaction of its own, because it can be slow beside an old snapshot.
-- Callers: KeepAlive in groups.go.

DELETE FROM {moved} m
WHERE m.stream_id = ANY (ARRAY(SELECT s.id FROM {streams} s WHERE s.name = ANY ($1::text[])))
  AND (SELECT w.serial FROM {pending} w WHERE w.stream_id = m.stream_id AND w.serial <= m.through ORDER BY w.serial LIMIT 1) IS NOT NULL
