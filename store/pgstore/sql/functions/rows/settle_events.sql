-- settle_events ends leases in one partition by deleting their rows from in_flight. That is all that an acknowledgement
-- needs, and return_events handles the other outcomes. It returns only the settlements that it refuses: those whose
-- lease is lost, those whose earlier event is unfinished, and acknowledgements of events that an operator has given up.
-- See explain_refusals.
--
-- The arrays have one element per store.Settlement, in ascending order and without duplicates. outcomes is null if all
-- are acknowledgements. afters names the earlier event that must be finished first, and is null if no settlement has
-- one. delays, reasons and held_flags (a circuit breaker chose the delay) are only for return_events.
--
-- Acknowledgements wait for the disk, but hold no lock that others need. Other outcomes lock the cursor, which fetches
-- need too, so they commit asynchronously to release it sooner. The caller must then commit a second transaction that
-- waits for the disk.
--
-- While holding the cursor, it refuses a lease that another transaction has locked, because waiting would stall the
-- partition. That happens with a prepared transaction, or after SET CONSTRAINTS ALL IMMEDIATE.
-- The problem is then "locked".
--
-- Locks: the cursor, unless all are acknowledgements; then the leases by ascending sequence.
CREATE OR REPLACE FUNCTION {settle_events}(
    of_group bigint, in_partition integer, test_time bigint, sequences bigint[], claims bigint[], afters bigint[],
    outcomes text[], delays bigint[], reasons text[], held_flags boolean[])
RETURNS TABLE (refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    only_acks   CONSTANT boolean := outcomes IS NULL;
    progress    {cursors};
    free        bigint[] := sequences; -- those whose leases no other transaction has locked
    free_claims bigint[] := claims;    -- with null for the others
    early       bigint[] := '{}';
    ended       {in_flight}[];
BEGIN
    IF NOT only_acks THEN
        progress := {lock_cursor}(of_group, in_partition, may_wait => true);
        PERFORM set_config('synchronous_commit', 'off', true);
        free := ARRAY(
            SELECT lease.sequence FROM {in_flight} lease
            WHERE lease.sequence = ANY (sequences) AND lease.group_id = of_group AND lease.partition = in_partition
            FOR UPDATE SKIP LOCKED);
    END IF;
    IF cardinality(free) < cardinality(sequences) THEN
        free_claims := ARRAY(
            SELECT CASE WHEN item.sequence IN (SELECT unnest(free)) THEN item.claim END FROM unnest(sequences, claims) AS item(sequence, claim));
    END IF;
    IF afters IS NOT NULL THEN
        early := {find_early}(of_group, in_partition, sequences, free_claims, afters, outcomes);
    END IF;
    WITH deleted AS (
        DELETE FROM {in_flight} lease
        WHERE lease.sequence = ANY (free) AND lease.group_id = of_group AND lease.partition = in_partition AND lease.sequence <> ALL (early)
          -- The claim must match. IS TRUE keeps this test from becoming a join, so that the DELETE walks the primary key in ascending order.
          AND ((lease.sequence, lease.claim) IN (SELECT * FROM unnest(sequences, claims))) IS TRUE
          -- An event that an operator has given up cannot be acknowledged.
          AND (NOT lease.is_given_up OR (lease.sequence, lease.claim) IN (
              SELECT settlement.sequence, settlement.claim FROM unnest(sequences, claims, outcomes) AS settlement(sequence, claim, outcome)
              WHERE settlement.outcome <> 'acknowledge'))
        RETURNING lease
    )
    SELECT array_agg(deleted.lease) INTO ended FROM deleted;
    IF NOT only_acks AND ended IS NOT NULL THEN
        PERFORM {return_events}(progress, {store_time}(test_time), ended, sequences, claims, outcomes, delays, reasons, held_flags);
    END IF;
    IF cardinality(ended) = cardinality(sequences) THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT refusal.refused, refusal.refused_claim,
           CASE WHEN refusal.problem = 'early' AND refusal.refused <> ALL (free) THEN 'locked' ELSE refusal.problem END
    FROM {explain_refusals}(of_group, in_partition, sequences, claims, ended) refusal;
END $$;

CALL {set_search_path}($n${settle_events}$n$);
