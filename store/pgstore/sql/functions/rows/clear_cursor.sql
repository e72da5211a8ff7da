-- clear_cursor deletes all leases of a group in a partition, for a seek, a switch to ledgers or a deletion. With
-- with_queued, it also deletes the queued events. It leaves progress with outdated counts, so the caller must replace
-- or delete that row.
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
