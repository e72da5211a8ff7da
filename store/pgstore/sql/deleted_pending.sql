-- Removes the staged events of deleted streams. A user's transaction can commit such events even after the deletion has
-- finished, so KeepAlive looks for them by passing true. Other callers scan the table only during a deletion, because
-- the scan is slow while an old snapshot is open. Adding 0 prevents an index scan, which would read a page per dead row.
-- Callers: removeDeleted in deletion.go; KeepAlive in groups.go.

DELETE FROM {pending} w
WHERE ($1::boolean OR EXISTS (SELECT FROM {streams} s WHERE s.name IS NULL))
  AND NOT EXISTS (SELECT FROM {streams} s WHERE s.id = w.stream_id + 0 AND s.name IS NOT NULL)
