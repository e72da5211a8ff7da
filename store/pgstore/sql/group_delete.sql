-- Starts a group's deletion by clearing its name, and returns no row if the group doesn't exist. queueDisable removes
-- its cursors in the same transaction, and the other deleted_*.sql statements remove the rest later.
-- Callers: deleteGroup in deletion.go.

UPDATE {groups} SET name = NULL WHERE stream_id = $1::bigint AND name = $2::text RETURNING id
