-- repair_queued applies a store.RepairAction to those selected sequences that are queued, and counts the events that it
-- changes:
--
--     wake                        makes events deferred by a circuit breaker (is_held) due now, and marks them woken
--     retry_now                   does the same, and also ends the backoff of failed events
--     give_up, give_up_in_flight  dead-letter all the events
--
-- It changes an event by removing and re-adding its row, so that change_queued keeps the summaries correct.
--
-- "given up by hand" must match ledger.ReasonGivenUp and its other copies in SQL, Lua and Go.
--
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {repair_queued}(INOUT progress {cursors}, now bigint, action text, selected bigint[], OUT changed bigint) LANGUAGE plpgsql AS $$
DECLARE
    gives_up  CONSTANT boolean := action IN ('give_up', 'give_up_in_flight');
    sequences bigint[];
    repaired  {queued}[];
BEGIN
    SELECT count(*), array_agg(event.sequence),
           array_agg({queued_row}(
               progress, event.sequence, event.lane, due => least(event.due, now), attempts => event.attempts, strikes => event.strikes,
               is_held => event.is_held, is_woken => event.is_held, is_given_up => event.is_given_up,
               reason => CASE WHEN gives_up AND event.reason = '' THEN 'given up by hand' ELSE event.reason END))
    INTO changed, sequences, repaired
    FROM unnest(selected) AS wanted(sequence)
    CROSS JOIN LATERAL (
        SELECT * FROM {queued} queued
        WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence = wanted.sequence LIMIT 1
    ) event
    WHERE gives_up OR (event.is_held AND NOT event.is_woken) OR (action = 'retry_now' AND event.attempts > 0 AND event.due > now);
    IF gives_up THEN
        PERFORM {add_dead_letters}(now, repaired);
        progress := {change_queued}(progress, now, removed => sequences, added => NULL);
    ELSE
        progress := {change_queued}(progress, now, removed => sequences, added => repaired);
    END IF;
END $$;
