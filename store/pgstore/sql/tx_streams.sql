-- Returns the number of partitions of each stream in the JSON list $1, so that AppendTx can choose a partition. It runs
-- in the user's transaction, which may hold the pool's last connection.
-- Callers: Streams in tx_store.go.

SELECT s.name, s.partitions
FROM {streams} s
WHERE s.name IN (SELECT jsonb_array_elements_text($1::text::jsonb)) AND (NULL::{ledgers}).token IS NULL -- see stream_find.sql
ORDER BY s.name
