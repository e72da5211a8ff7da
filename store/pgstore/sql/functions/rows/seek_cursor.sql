-- seek_cursor implements Seek in one partition. The group continues at after + 1, or at the start of the log if that is
-- later. It returns false if the group has no cursor.
--
-- The group forgets its leases, its queued events and its dead letters beyond the new cursor, whose events will be
-- redelivered. Its count of missed events restarts at 0.
--
-- Open events between after and the start of the log are queued again, because the cursor can't move back to them.
-- Suppose that the log starts at 100, and that 40 is unfinished and so has a retained copy. A seek to 0 sets the cursor
-- to 99, and queues 40.
--
-- Locks: the ledger, the cursor, then the leases by ascending sequence.
CREATE OR REPLACE FUNCTION {seek_cursor}(of_stream bigint, of_group bigint, in_partition integer, test_time bigint, after bigint) RETURNS boolean
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    before     CONSTANT {cursors} := {lock_for_repair}(of_group, in_partition);
    progress   {cursors}; -- the new row. Its times stay null: there is nothing to wait for
    still_open bigint[];
BEGIN
    IF before.group_id IS NULL THEN
        RETURN false;
    END IF;
    progress.group_id := of_group;
    progress.partition := in_partition;
    progress.has_key_order := before.has_key_order;
    progress.missed := 0;
    progress.queued_count := 0;
    progress.failed_count := 0;
    progress.put_off_count := 0;
    progress.cursor := greatest(after, (SELECT log.first_sequence - 1 FROM {find_partition}(of_stream, in_partition) log));

    still_open := ARRAY(SELECT event.sequence FROM {open_between}(before, after + 1, progress.cursor) event);
    PERFORM {clear_cursor}(before, with_queued => true);
    DELETE FROM {rejected} dead WHERE dead.group_id = of_group AND dead.partition = in_partition AND dead.sequence > progress.cursor;
    progress := {change_queued}(progress, {store_time}(test_time), removed => NULL, added => {queued_from_log}(of_stream, progress, still_open));
    PERFORM {save_cursor}(progress);
    RETURN true;
END $$;

CALL {set_search_path}($n${seek_cursor}$n$);
