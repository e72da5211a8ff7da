-- lock_for_repair locks and returns a group's row in cursors, or nulls if there is none. It is for calls that can make
-- finished events unfinished again, such as a replay. Such a call must update the stand-in ledger in the same
-- transaction; see write_stand_in.
-- Locks: the ledger, then the cursor. All calls that wait for both keep this order.
CREATE OR REPLACE FUNCTION {lock_for_repair}(of_group bigint, in_partition integer) RETURNS {cursors} LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM {ledgers} summary WHERE summary.group_id = of_group AND summary.partition = in_partition FOR UPDATE;
    RETURN {lock_cursor}(of_group, in_partition, may_wait => true);
END $$;
