-- find_early protects the order of events when settle_events ends leases. A settlement may name an earlier event that must be finished first (afters, or
-- 0; see store.Settlement.After). The function returns the sequences whose earlier event is still unfinished, and is not finished by the same request
-- either. settle_events refuses these. An event is finished (no longer open) once it is acknowledged, or rejected as a dead letter.
--
-- For example, 6 follows 5. If the request acknowledges both, nothing is early. If it retries 5 and acknowledges 6, event 6 is early.
--
-- The arrays have one element for each settlement, by ascending sequence, so one pass meets each earlier event first.
-- Outcomes is null if all are acknowledgements. Settlements of lost leases are ignored.
--
-- An event that is given up is never early. settle_events refuses to acknowledge it, so an acknowledgement leaves it
-- unfinished. Any other outcome makes it a dead letter.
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
