-- Removes the staged events of deleted streams. Every cleanup runs it, because a user's transaction can commit such
-- events after the deletion.
-- Callers: removeDeleted in deletion.go.

DELETE FROM {pending} w WHERE NOT EXISTS (SELECT FROM {streams} s WHERE s.id = w.stream_id AND s.name IS NOT NULL)
