-- Inserts acknowledgement notes in the user's transaction. $1 is a txAck as JSON. It returns the earlier events that
-- may have a note, and a txAcked with the ledgers. The notes must be read first, because a note is removed only once
-- its ledger has finished the event.
-- Callers: noteAll in ledger_tx.go.

SELECT (
    SELECT coalesce(json_agg(e), '[]') FROM jsonb_to_recordset(r.earlier) AS e(partition integer, sequence bigint, claim bigint)
    WHERE {may_have_note}(
        (SELECT g.id FROM {streams} s JOIN {groups} g ON g.stream_id = s.id WHERE s.name = r.stream AND g.name = r."group"),
        e.partition, e.sequence, e.claim)
)::text, {ack_events}(r.stream, r."group", r.events)::text
FROM jsonb_to_record($1::text::jsonb) AS r(stream text, "group" text, events jsonb, earlier jsonb)
