-- save_cursor writes progress back to the group's row in cursors. A new column must be added both here and in
-- seek_cursor, which builds a row from scratch. Only lease_live updates the row without this function.
--
-- It finds the row the same way as find_cursor, and updates it by ctid. ctids aren't unique in a partitioned table, so
-- it also compares the primary key, adding 0 to keep the planner off that index.
--
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {save_cursor}(progress {cursors}) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE {cursors}
    SET cursor = progress.cursor, missed = progress.missed,
        queued_count = progress.queued_count, failed_count = progress.failed_count, put_off_count = progress.put_off_count,
        first_queued = progress.first_queued, first_ready_turn = progress.first_ready_turn, first_delayed_turn = progress.first_delayed_turn,
        expiry_floor = progress.expiry_floor, sweep_at = progress.sweep_at, reorder_from = progress.reorder_from, has_key_order = progress.has_key_order
    WHERE group_id + 0 = progress.group_id AND partition + 0 = progress.partition AND ctid = (
        SELECT stored.ctid FROM {cursors} stored
        WHERE stored.group_id = progress.group_id AND stored.partition BETWEEN progress.partition AND progress.partition
        ORDER BY stored.partition DESC LIMIT 1);
END $$;
