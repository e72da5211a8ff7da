-- Removes a deleted group's own row. This must be the last step, because deleted_find.sql uses the row to find an
-- interrupted deletion.
-- Callers: removeDeleted in deletion.go.

DELETE FROM {groups} g WHERE g.id = $1::bigint
