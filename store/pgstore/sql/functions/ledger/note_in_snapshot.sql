-- note_in_snapshot inserts acknowledgement notes for a REPEATABLE READ or SERIALIZABLE transaction. If any event
-- already has a note or has lost its lease since the snapshot, it inserts none and returns false. The caller checks
-- that the leases are in the snapshot, and check_acked checks again at commit.
--
-- It avoids reading the notes, because SERIALIZABLE transactions that read and write the same index page make each
-- other fail.
--
-- Setting taken to -3 tells check_acked that the lease is in the snapshot. The trigger take_with_note also needs a
-- value below -1.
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
