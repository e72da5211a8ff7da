-- ack_events inserts notes for the events that the current transaction acknowledges. It returns a txAcked
-- (ledger_tx.go) with the events that already had a note, and the ledgers in which the caller checks the leases. The
-- ledgers must be read last, so that another transaction's acknowledgement shows up either as a note or as a missing
-- lease.
--
-- It runs in the user's transaction, so it must not lock a ledger. ack_event duplicates it for a single event, so
-- change both together.
CREATE OR REPLACE FUNCTION {ack_events}(of_stream text, of_group text, events jsonb) RETURNS json LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    of_id    bigint;
    wanted   integer[] := ARRAY(SELECT DISTINCT e.partition FROM jsonb_to_recordset(events) AS e(partition integer));
    repeated json;
    result   json;
BEGIN
    IF current_setting('session_replication_role') = 'replica' THEN -- the trigger check_acked must fire for the note
        SET LOCAL session_replication_role = origin;
        result := {ack_events}(of_stream, of_group, events);
        SET LOCAL session_replication_role = replica;
        RETURN result;
    END IF;
    SELECT g.id INTO of_id FROM {streams} s JOIN {groups} g ON g.stream_id = s.id WHERE s.name = of_stream AND g.name = of_group;
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        IF NOT {note_in_snapshot}(of_id, events) THEN
            repeated := events; -- so the caller finds that their leases have ended
        END IF;
    ELSE
        WITH added AS (
            INSERT INTO {acked} (group_id, partition, sequence, claim, taken)
            SELECT l.group_id, l.partition, e.sequence, e.claim, l.taken
            FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
            JOIN {ledgers} l ON l.group_id = of_id AND l.partition = e.partition
            ORDER BY e.partition, e.sequence
            ON CONFLICT DO NOTHING -- waits for a transaction that has noted the same event
            RETURNING partition, sequence, claim
        )
        SELECT json_agg(e) INTO repeated
        FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
        WHERE (e.partition, e.sequence, e.claim) NOT IN (SELECT a.partition, a.sequence, a.claim FROM added a);
    END IF;
    RETURN json_build_object('repeated', repeated, 'ledgers', (
        SELECT json_agg(json_build_object('partition', l.partition, 'cursor', l.cursor, 'ledger', encode(l.ledger, 'base64')))
        FROM {ledgers} l WHERE l.group_id = of_id AND l.partition = ANY (wanted)));
END $$;

CALL {set_search_path}($n${ack_events}$n$);
