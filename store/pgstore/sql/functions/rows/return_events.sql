-- return_events handles the outcomes other than an acknowledgement for settle_events. It either dead-letters each
-- event, or queues it again with its delay:
--
--     retry     counts the attempt and clears the strikes
--     reject    dead-letters the event, as does any outcome if an operator gave the event up while it was leased
--     release   counts no attempt, and keeps the strikes and the last error
--     continue  is a release that stores its reason (the handler's checkpoint) and clears the strikes
--
-- ended has the leases that the caller has deleted. The other arrays have one element per settlement.
--
-- "given up by hand" must match ledger.ReasonGivenUp and its other copies in SQL, Lua and Go.
--
-- Locks: the caller has locked the cursor. This function saves it, so the caller's progress is outdated afterwards.
CREATE OR REPLACE FUNCTION {return_events}(
    progress {cursors}, now bigint, ended {in_flight}[],
    sequences bigint[], claims bigint[], outcomes text[], delays bigint[], reasons text[], held_flags boolean[])
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    largest_count CONSTANT integer := 2147483646; -- so that attempts + 1 cannot overflow
    to_queue      {queued}[];
    dead          {queued}[];
BEGIN
    SELECT array_agg(returned.event) FILTER (WHERE NOT returned.is_dead), array_agg(returned.event) FILTER (WHERE returned.is_dead) INTO to_queue, dead
    FROM (
        SELECT lease.is_given_up OR settlement.outcome = 'reject' AS is_dead,
               {queued_row}(
                   progress, lease.sequence, lease.lane,
                   due => CASE WHEN settlement.delay > 0 THEN now + settlement.delay ELSE 0 END, -- 0 is at once
                   attempts => least(lease.attempts + attempt.has_failed::integer, largest_count),
                   strikes => CASE WHEN settlement.outcome = 'release' THEN lease.strikes ELSE 0 END,
                   is_held => settlement.is_held AND settlement.delay > 0,
                   reason => CASE WHEN lease.is_given_up THEN 'given up by hand'
                                  WHEN settlement.outcome = 'release' THEN lease.reason
                                  ELSE settlement.reason END) AS event
        FROM unnest(sequences, claims, outcomes, delays, reasons, held_flags) AS settlement(sequence, claim, outcome, delay, reason, is_held)
        JOIN unnest(ended) lease ON lease.sequence = settlement.sequence AND lease.claim = settlement.claim
        CROSS JOIN LATERAL (SELECT lease.is_given_up OR settlement.outcome IN ('retry', 'reject') AS has_failed) attempt
        WHERE settlement.outcome <> 'acknowledge'
    ) returned;
    PERFORM {add_dead_letters}(now, dead);
    IF to_queue IS NOT NULL THEN
        PERFORM {save_cursor}({change_queued}(progress, now, removed => NULL, added => to_queue));
    END IF;
END $$;
