-- has_lease reports whether the ledger has a lease, as far as the current transaction can see. A false positive would
-- let a user's transaction commit without its lease.
--
-- Decoding a ledger is slow, so it first tries the leases column, which is either null or has the number ((version #
-- claim) >> 2) + sequence for each leased event. listLeases in ledger_notes.go, check_acked and is_early must use the
-- same formula.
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
