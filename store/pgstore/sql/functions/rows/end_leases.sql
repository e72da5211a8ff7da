-- end_leases deletes the expired leases of the events in ended, and queues the events in to_queue.
-- Locks: the caller has locked the cursor and these leases, and saves the cursor.
CREATE OR REPLACE FUNCTION {end_leases}(INOUT progress {cursors}, now bigint, ended {queued}[], to_queue {queued}[]) LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM {in_flight} lease
    WHERE lease.sequence = ANY (ARRAY(SELECT event.sequence FROM unnest(ended) event))
      AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
    progress := {change_queued}(progress, now, removed => NULL, added => to_queue);
END $$;
