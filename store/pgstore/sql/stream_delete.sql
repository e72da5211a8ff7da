-- The first step of a deletion: it frees the name of a stream. No row means that there is no such stream. queueDisable
-- removes its partitions and ledgers in the same transaction, and the other statements deleted_*.sql remove the rest
-- later.
-- Callers: DeleteStream in deletion.go.

UPDATE {streams} SET name = NULL WHERE name = $1::text RETURNING id
