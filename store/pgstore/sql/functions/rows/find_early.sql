-- find_early preserves the order of events when settle_events ends leases. A settlement may name an earlier event in
-- afters that must be finished first, meaning acknowledged or dead-lettered; see store.Settlement.After. This function
-- returns the sequences whose earlier event is still open and isn't finished by the same request either, and
-- settle_events refuses them.
--
-- For example, suppose that 6 follows 5. If the request acknowledges both, neither is early. If it retries 5 and
-- acknowledges 6, then 6 is early.
--
-- The arrays have one element per settlement in ascending order, so a single pass sees each earlier event first.
-- outcomes is null if all are acknowledgements. Settlements of lost leases are ignored.
--
-- An event that an operator has given up is never early. Acknowledging it is refused and leaves it unfinished, while
-- any other outcome dead-letters it.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {find_early}(
    of_group bigint, in_partition integer, sequences bigint[], claims bigint[], afters bigint[], outcomes text[])
RETURNS bigint[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    item     record;
    early    bigint[] := '{}';
    finished int8multirange := '{}'; -- by this request
BEGIN
    FOR item IN
        SELECT settlement.sequence, settlement.after, coalesce(settlement.outcome, 'acknowledge') AS outcome, lease.is_given_up
        FROM unnest(sequences, claims, afters, outcomes) AS settlement(sequence, claim, after, outcome)
        CROSS JOIN LATERAL {find_lease}(of_group, in_partition, settlement.sequence) lease
        WHERE lease.claim = settlement.claim
    LOOP
        IF item.is_given_up THEN
            CONTINUE WHEN item.outcome = 'acknowledge';
        ELSIF item.after <> 0 AND NOT finished @> item.after AND {is_open}(of_group, in_partition, item.after) THEN
            early := early || item.sequence;
            CONTINUE;
        END IF;
        IF item.is_given_up OR item.outcome IN ('acknowledge', 'reject') THEN
            finished := finished + int8multirange(int8range(item.sequence, item.sequence, '[]'));
        END IF;
    END LOOP;
    RETURN early;
END $$;
