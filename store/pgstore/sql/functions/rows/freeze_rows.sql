-- freeze_rows starts a switch from rows back to ledgers in one partition, and returns the group's cursor row. It locks
-- all leases, so that no other transaction can finish an event until this one ends. It also clears stand_in, so that
-- the trigger guard_stand_in lets the caller write the ledger.
-- Locks: the caller has locked the ledger; this function locks the cursor, then the leases by ascending sequence.
CREATE OR REPLACE FUNCTION {freeze_rows}(of_group bigint, in_partition integer) RETURNS {cursors} LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress CONSTANT {cursors} := {lock_cursor}(of_group, in_partition, may_wait => true);
BEGIN
    PERFORM FROM {in_flight} lease
    WHERE lease.sequence = ANY (ARRAY(SELECT listed.sequence FROM {leases_in}(progress) listed)) AND lease.group_id = of_group AND lease.partition = in_partition
    FOR UPDATE;
    UPDATE {ledgers} summary SET stand_in = NULL WHERE summary.group_id = of_group AND summary.partition = in_partition;
    RETURN progress;
END $$;

CALL {set_search_path}($n${freeze_rows}$n$);
