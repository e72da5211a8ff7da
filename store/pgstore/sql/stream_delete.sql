-- Starts a stream's deletion by clearing its name, and returns no row if the stream doesn't exist. queueDisable removes
-- the partitions and cursors in the same transaction, and the other deleted_*.sql statements remove the rest later.
-- Callers: DeleteStream in deletion.go.

UPDATE {streams} SET name = NULL WHERE name = $1::text AND (NULL::{ledgers}).token IS NULL -- see stream_find.sql
RETURNING id
