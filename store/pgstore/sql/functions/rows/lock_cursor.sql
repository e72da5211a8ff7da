-- lock_cursor locks and returns a group's row in cursors. That lock guards every change in the partition except
-- acknowledgements. The fields are null if the row doesn't exist, or if it is locked and may_wait is false. It searches
-- the same way as find_cursor. lease_in_group and sweep_group also lock the row directly.
-- Locks: the cursor. A caller must lock the ledger before the cursor, and leases after it.
CREATE OR REPLACE FUNCTION {lock_cursor}(of_group bigint, in_partition integer, may_wait boolean, OUT progress {cursors}) LANGUAGE plpgsql AS $$
BEGIN
    IF may_wait THEN
        SELECT * INTO progress FROM {cursors} stored
        WHERE stored.group_id = of_group AND stored.partition BETWEEN in_partition AND in_partition ORDER BY stored.partition DESC LIMIT 1
        FOR UPDATE;
    ELSE
        SELECT * INTO progress FROM {cursors} stored
        WHERE stored.group_id = of_group AND stored.partition BETWEEN in_partition AND in_partition ORDER BY stored.partition DESC LIMIT 1
        FOR UPDATE SKIP LOCKED;
    END IF;
END $$;
