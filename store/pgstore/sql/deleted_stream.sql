-- Removes a deleted stream's own row once its groups are gone, which cascades to moved and time_marks. This must be the
-- last step, because deleted_find.sql uses the row to find an interrupted deletion.
-- Callers: removeDeleted in deletion.go.

DELETE FROM {streams} s WHERE s.id = $1::bigint AND NOT EXISTS (SELECT FROM {groups} g WHERE g.stream_id = s.id)
