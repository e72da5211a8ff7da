-- add_dead_letters writes or replaces a dead letter for each event.
-- Locks: the caller has locked the cursor; a trigger then locks the count of dead letters.
CREATE OR REPLACE FUNCTION {add_dead_letters}(now bigint, dead {queued}[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF cardinality(dead) > 0 THEN
        INSERT INTO {rejected} (group_id, partition, sequence, attempts, reason, rejected_at)
        SELECT event.group_id, event.partition, event.sequence, event.attempts, event.reason, {instant}(now) FROM unnest(dead) event
        ON CONFLICT (group_id, partition, sequence) DO UPDATE
        SET attempts = excluded.attempts, reason = excluded.reason, rejected_at = excluded.rejected_at;
    END IF;
END $$;
