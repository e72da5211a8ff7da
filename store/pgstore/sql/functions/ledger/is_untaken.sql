-- is_untaken reports whether nobody has taken a lease away since the snapshot of the transaction. Either the counter of
-- the ledger still has the value of the snapshot, or the lease has survived the last change of the counter. check_acked
-- and note_in_snapshot call it in your transaction (ledger_survivors.go). A wrong "true" lets two handlers commit the
-- same event.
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
