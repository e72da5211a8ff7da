-- is_early reports whether the preceding event after_sequence is still leased by the same fetch and has no
-- acknowledgement note. HandlePgxTx's commit then fails, so that events keep their order. The ledger must be read last,
-- because a note is removed only once the ledger has finished its event.
CREATE OR REPLACE FUNCTION {is_early}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint, after_sequence bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    leases int8multirange;
    base   bigint;
BEGIN
    IF {may_have_note}(of_group, in_partition, after_sequence, with_claim) THEN
        RETURN false;
    END IF;
    SELECT l.leases, (l.version # with_claim) >> 2 INTO leases, base FROM {ledgers} l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF leases @> (base + with_sequence) THEN -- the column is up to date, so the ledger need not be decoded; see has_lease
        RETURN leases @> (base + after_sequence);
    END IF;
    RETURN {has_lease}(of_group, in_partition, after_sequence, with_claim);
END $$;

CALL {set_search_path}($n${is_early}$n$);
