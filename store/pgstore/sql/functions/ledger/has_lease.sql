-- has_lease reports whether the ledger has a lease, as far as the transaction can see. To decode a ledger is slow, so
-- it tries the column leases first. That is null, or has the number ((version # claim) >> 2) + sequence for each leased
-- event. listLeases in ledger_notes.go must compute the same, and both callers have a copy of the formula. check_acked
-- and is_early call it in your transaction, which a wrong "true" lets commit without its lease.
CREATE OR REPLACE FUNCTION {has_lease}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    seen {ledgers};
BEGIN
    SELECT * INTO seen FROM {ledgers} l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF seen.leases @> (((seen.version # with_claim) >> 2) + with_sequence) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM {ledger_runs}(({split_ledger}(seen.ledger)).runs) r
        WHERE with_sequence BETWEEN r.from_sequence AND r.to_sequence AND r.claim = lpad(to_hex(with_claim), 16, '0'));
END $$;

CALL {set_search_path}($n${has_lease}$n$);
