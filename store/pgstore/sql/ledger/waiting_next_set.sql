-- Returns the next set of waiting rows after $1, with its ledger or null. waiting.Orphans removes the set unless that
-- ledger refers to it, so both must come from the same snapshot.
-- Callers: NextSet in ledger_waiting.go.

SELECT w.set_id, (SELECT l.ledger FROM {ledgers} l WHERE l.group_id = w.group_id AND l.partition = w.partition)
FROM {waiting} w WHERE w.set_id > $1::bigint ORDER BY w.set_id, w.last LIMIT 1
