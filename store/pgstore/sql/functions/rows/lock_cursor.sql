-- lock_cursor locks and returns a group's row in cursors, which guards all changes in its partition except acknowledgements. The fields are null if the
-- group has no such row, or if may_wait is false and somebody else has the lock. It searches as find_cursor does.
-- lease_events and sweep_group also lock the row directly.
-- Locks: the cursor. A caller that also needs the ledger must lock that first, and leases afterwards.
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
