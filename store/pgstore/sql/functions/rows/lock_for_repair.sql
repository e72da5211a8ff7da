-- lock_for_repair locks and returns a group's row in cursors, or nulls if there is none. It is for repairs and seeks,
-- which wait for the cursors of several partitions. Locking the row in ledgers first keeps them from deadlocking with
-- an erasure or a deletion, which locks all of its rows there before any cursor.
-- Locks: the ledger, then the cursor. All calls that wait for both keep this order.
CREATE OR REPLACE FUNCTION {lock_for_repair}(of_group bigint, in_partition integer) RETURNS {cursors} LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM {ledgers} summary WHERE summary.group_id = of_group AND summary.partition = in_partition FOR UPDATE;
    RETURN {lock_cursor}(of_group, in_partition, may_wait => true);
END $$;
