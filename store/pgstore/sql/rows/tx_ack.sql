-- Records acknowledgements in the user's transaction; see functions/rows/note_acks.sql. $1 is a rowsAck as JSON. For a
-- group in ledgers it records nothing, and Settle continues in ledger_tx.go.
--
-- It returns no row if the group doesn't exist, and otherwise at least one. Each row says whether the group is in rows,
-- and names a refused lease if there is one.
-- Callers: noteInRows in rows_tx.go.

SELECT g.in_rows, coalesce(n.refused_partition, 0), coalesce(n.refused, 0), coalesce(n.refused_claim, 0), coalesce(n.problem, '')
FROM jsonb_to_record($1::text::jsonb) AS r(stream text, "group" text, items jsonb)
CROSS JOIN LATERAL (
    SELECT g.id, g.in_rows FROM {groups} g WHERE g.stream_id = (SELECT s.id FROM {streams} s WHERE s.name = r.stream) AND g.name = r."group" LIMIT 1
) g
LEFT JOIN LATERAL {note_acks}(g.id, CASE WHEN g.in_rows THEN r.items END) n ON true
