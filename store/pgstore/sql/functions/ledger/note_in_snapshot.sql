-- note_in_snapshot notes events for a transaction at REPEATABLE READ or SERIALIZABLE. If one was noted before, or has
-- lost its lease since the snapshot, it notes none and returns false. The caller checks that the leases are in the
-- snapshot.
--
-- It does not read the notes: at SERIALIZABLE, transactions that read and write the same page of an index make each
-- other fail.
--
-- ack_event and ack_events call it, and check_acked checks its notes again at the commit. The -3 in taken tells it that
-- the ledger has the lease in the snapshot. The trigger take_with_note needs a value below -1, too.
CREATE OR REPLACE FUNCTION {note_in_snapshot}(of_group bigint, events jsonb) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
               WHERE NOT {is_untaken}(of_group, e.partition, e.sequence, e.claim)) THEN
        RETURN false;
    END IF;
    INSERT INTO {acked} (group_id, partition, sequence, claim, taken) -- waits for a transaction that has noted the same event
    SELECT DISTINCT of_group, e.partition, e.sequence, e.claim, -3
    FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
    ORDER BY e.partition, e.sequence;
    RETURN true;
EXCEPTION WHEN unique_violation THEN
    RETURN false;
END $$;

CALL {set_search_path}($n${note_in_snapshot}$n$);
