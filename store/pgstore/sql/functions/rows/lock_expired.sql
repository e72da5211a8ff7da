-- lock_expired locks an event's lease if it has expired, and returns the event as a row for the queued table. An
-- expired lease suggests a crash, so the event gets strikes, which identify poison messages; see store.FetchReport.
-- Locks: the caller has locked the cursor. This function skips a lease that is being settled, which counts as valid.
CREATE OR REPLACE FUNCTION {lock_expired}(progress {cursors}, with_sequence bigint, now bigint) RETURNS SETOF {queued}
LANGUAGE plpgsql ROWS 1 AS $$
DECLARE
    strikes_if_alone CONSTANT integer := 4; -- its process handled nothing else, so this event is the likely cause
    locked           record;
BEGIN
    SELECT lease.lane, lease.attempts, lease.is_given_up, lease.reason,
           lease.strikes + CASE WHEN lease.is_alone AND renewal.is_alone IS NOT FALSE THEN strikes_if_alone ELSE 1 END AS strikes
    INTO locked
    FROM {in_flight} lease LEFT JOIN LATERAL {find_renewal}(progress, lease.sequence, lease.claim) renewal ON true
    WHERE lease.sequence = with_sequence AND lease.group_id = progress.group_id AND lease.partition = progress.partition
      AND coalesce(renewal.expires, lease.expires) <= now
    FOR UPDATE OF lease SKIP LOCKED;
    IF FOUND THEN
        RETURN NEXT {queued_row}(progress, with_sequence, locked.lane, attempts => locked.attempts, reason => locked.reason,
                                 is_given_up => locked.is_given_up, strikes => locked.strikes);
    END IF;
END $$;
