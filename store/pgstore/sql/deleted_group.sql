-- Removes the row of a deleted group. It must be the last step, because deleted_find.sql finds an interrupted deletion
-- by this row. It fires the trigger drop_queued.
-- Callers: removeDeleted in deletion.go.

DELETE FROM {groups} g WHERE g.id = $1::bigint
