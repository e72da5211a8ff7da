-- Removes the staged events of streams that are deleted or gone. Each cleanup runs it, because your transaction can
-- commit such events after the deletion.
-- Callers: removeDeleted in deletion.go.

DELETE FROM {pending} w WHERE NOT EXISTS (SELECT FROM {streams} s WHERE s.id = w.stream_id AND s.name IS NOT NULL)
