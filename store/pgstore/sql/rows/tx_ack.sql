-- Records acknowledgements in the user's transaction; see functions/rows/note_acks.sql. $1 is a txAck as JSON.
--
-- It returns no row if the group doesn't exist, and otherwise at least one. Each row names a refused lease, if there is
-- one.
-- Callers: noteAcks in rows_tx.go.

SELECT coalesce(n.refused_partition, 0), coalesce(n.refused, 0), coalesce(n.refused_claim, 0), coalesce(n.problem, '')
FROM jsonb_to_record($1::text::jsonb) AS r(stream text, "group" text, items jsonb)
CROSS JOIN LATERAL (
    SELECT g.id FROM {groups} g WHERE g.stream_id = (SELECT s.id FROM {streams} s WHERE s.name = r.stream) AND g.name = r."group" LIMIT 1
) g
LEFT JOIN LATERAL {note_acks}(g.id, r.items) n ON true
