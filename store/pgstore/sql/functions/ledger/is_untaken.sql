-- is_untaken reports whether a lease hasn't been revoked since the transaction's snapshot. That is the case if the
-- ledger's taken counter still has the snapshot's value, or if the lease survived the counter's last change
-- (ledger_survivors.go). A false positive would let two handlers commit the same event.
CREATE OR REPLACE FUNCTION {is_untaken}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    seen bigint;
BEGIN
    SELECT l.taken INTO seen FROM {ledgers} l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    RETURN {has_survivor}(of_group, in_partition, 0, seen) OR {has_survivor}(of_group, in_partition, with_sequence, with_claim);
END $$;

CALL {set_search_path}($n${is_untaken}$n$);
