-- The first step of a deletion: it frees the name of a group. No row means that there is no such group. queueDisable
-- removes the ledgers in the same transaction, and the other statements deleted_*.sql remove the rest later.
-- Callers: deleteGroup in deletion.go.

UPDATE {groups} SET name = NULL WHERE stream_id = $1::bigint AND name = $2::text RETURNING id
