-- Scans of the pending table start after a stream's low-water mark in the moved table. This removes a mark that hides
-- an event, which can happen after the serial sequence has been set back, for example on a logical replica. Removing a
-- mark is always safe. It has its own transaction, because it can be slow while an old snapshot is open.
-- Callers: KeepAlive in groups.go.

DELETE FROM {moved} m
WHERE m.stream_id = ANY (ARRAY(SELECT s.id FROM {streams} s WHERE s.name = ANY ($1::text[])))
  AND (SELECT w.serial FROM {pending} w WHERE w.stream_id = m.stream_id AND w.serial <= m.through ORDER BY w.serial LIMIT 1) IS NOT NULL
