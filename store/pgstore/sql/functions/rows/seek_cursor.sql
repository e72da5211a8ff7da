-- seek_cursor is Seek in one partition: the group goes on with the sequence after + 1, or with the first event that the log still has. The group's row in
-- cursors has its cursor, the sequence after which events are new to it. The function returns false if that row is missing.
--
-- The group forgets its leases, its queued events, and the dead letters (table rejected) beyond the new cursor, whose
-- events it will get again. Its count of missed events (removed before it read them) restarts at 0.
--
-- Unfinished (open) events from after + 1 to just before the log's start are queued anew, because the cursor cannot go back to them. Say that the log
-- begins at 100, and 40 is unfinished, so retention has kept a copy. A seek to 0 sets the cursor to 99, and queues 40.
--
-- A seek can make finished events unfinished, so the same transaction must update the ledger, a summary of progress that earlier releases read.
-- write_stand_in does that, and takes the lowest unfinished event. No lease is left, so that is the first queued one.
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
    PERFORM {save_cursor}(progress), {write_stand_in}(progress, progress.first_queued);
    RETURN true;
END $$;

CALL {set_search_path}($n${seek_cursor}$n$);
