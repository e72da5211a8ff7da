-- ack_event inserts the acknowledgement note for one event. It duplicates ack_events for this common case at half the
-- cost, so change both together. It returns the cursor as 8 bytes followed by the ledger, in which the caller (noteOne
-- in ledger_tx.go) must check the lease. If the group is missing or the event already has a note, it changes nothing
-- and returns null.
--
-- It runs in the user's transaction, so it must not lock the ledger. Instead, the note copies the ledger's taken
-- counter, which is incremented whenever leases may be revoked, and check_acked compares the two at commit.
--
-- While an old snapshot is open, the index has many versions of a ledger, and the current one is usually last. BETWEEN
-- and ORDER BY make the search start there.
CREATE OR REPLACE FUNCTION {ack_event}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS bytea LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    result bytea;
BEGIN
    IF current_setting('session_replication_role') = 'replica' THEN -- the trigger check_acked must fire for the note
        SET LOCAL session_replication_role = origin;
        result := {ack_event}(of_group, in_partition, with_sequence, with_claim);
        SET LOCAL session_replication_role = replica;
        RETURN result;
    END IF;
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        PERFORM WHERE {note_in_snapshot}(
            of_group, jsonb_build_array(jsonb_build_object('partition', in_partition, 'sequence', with_sequence, 'claim', with_claim)));
    ELSE
        INSERT INTO {acked} (group_id, partition, sequence, claim, taken)
        SELECT of_group, in_partition, with_sequence, with_claim, l.taken FROM {ledgers} l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1
        ON CONFLICT DO NOTHING;
    END IF;
    IF FOUND THEN
        SELECT int8send(l.cursor) || l.ledger INTO result FROM {ledgers} l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    END IF;
    RETURN result;
END $$;

CALL {set_search_path}($n${ack_event}$n$);
