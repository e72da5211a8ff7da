-- clear_cursor deletes all of a group's leases in a partition, and with with_queued its queued events too. It doesn't
-- update the counts in progress, so the caller must replace or delete that row.
-- Locks: the caller has locked the cursor; this function locks the leases by ascending sequence.
CREATE OR REPLACE FUNCTION {clear_cursor}(progress {cursors}, with_queued boolean) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM {in_flight} lease
    WHERE lease.sequence = ANY (ARRAY(SELECT listed.sequence FROM {leases_in}(progress) listed))
      AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
    DELETE FROM {renewals} renewal WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition;
    IF with_queued THEN
        DELETE FROM {queued} queued WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition;
        DELETE FROM {queues} queue WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition;
    END IF;
END $$;
