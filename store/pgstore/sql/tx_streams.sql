-- Returns the number of partitions of the streams in the JSON list $1, so that AppendTx can choose one. It runs in your
-- transaction, which may have the last connection of the pool.
-- Callers: Streams in tx_store.go.

SELECT s.name, s.partitions
FROM {streams} s
WHERE s.name IN (SELECT jsonb_array_elements_text($1::text::jsonb))
ORDER BY s.name
