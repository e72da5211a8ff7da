-- explain_refusals says why settle_events didn't end some leases. sequences and claims cover all its settlements, and
-- ended has the leases that it did end. leaseProblems in rows_leases.go turns the problems into errors:
--
--     lost       no lease has this claim any more
--     given up   an operator has given up the event, so it can't be acknowledged
--     early      an event that must be finished first is still open; see find_early
--     no cursor  the group is gone; this applies to the whole call
--
-- Locks: the group, in the weakest mode and only if it is free.
CREATE OR REPLACE FUNCTION {explain_refusals}(of_group bigint, in_partition integer, sequences bigint[], claims bigint[], ended {in_flight}[])
RETURNS TABLE (refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql AS $$
BEGIN
    -- An interrupted call may have ended the leases, and no standby has that yet. A lock is the smallest write, and makes the commit wait for a standby;
    -- see TestRepeatedCallsWaitForTheStandby. A group that is being deleted has no name; "|| ''" keeps that test from using the index on names.
    PERFORM FROM {groups} g WHERE g.id = of_group AND g.name || '' IS NOT NULL FOR KEY SHARE SKIP LOCKED;
    IF NOT EXISTS (SELECT FROM {find_cursor}(of_group, in_partition)) THEN
        RETURN QUERY VALUES (0::bigint, 0::bigint, 'no cursor');
        RETURN;
    END IF;
    RETURN QUERY
    SELECT unsettled.sequence, unsettled.claim,
           CASE WHEN lease.claim IS DISTINCT FROM unsettled.claim THEN 'lost' WHEN lease.is_given_up THEN 'given up' ELSE 'early' END
    FROM (SELECT * FROM unnest(sequences, claims) EXCEPT SELECT settled.sequence, settled.claim FROM unnest(ended) settled) AS unsettled(sequence, claim)
    LEFT JOIN LATERAL {find_lease}(of_group, in_partition, unsettled.sequence) lease ON true;
END $$;
