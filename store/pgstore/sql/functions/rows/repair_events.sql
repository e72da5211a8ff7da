-- repair_events runs one step of a store.RepairAction in one partition, and rows_repair.go repeats it. Fetches wait for
-- its lock on the cursor, so it handles only one page of the sequences in ranges.
--
--     discard            deletes their dead letters
--     replay             deletes their dead letters and leases, and queues them as if they had never been attempted
--     redrive            does the same for dead letters only, and makes them due retries; see spares_half
--     wake               makes events deferred by a circuit breaker due now, only for keys if that isn't null
--     retry_now          makes deferred and failed events due now
--     give_up            dead-letters queued events
--     give_up_in_flight  also gives up leased events; see give_up_leases
--
-- changed counts the events, and is null if the group has no cursor. through is the last sequence examined, or null
-- after the last page.
--
-- Locks: the ledger, the cursor, then the leases by ascending sequence.
CREATE OR REPLACE FUNCTION {repair_events}(
    of_stream bigint, of_group bigint, in_partition integer, test_time bigint, action text, ranges int8multirange, keys text[],
    OUT changed bigint, OUT through bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    page_size CONSTANT integer := 1000;
    progress  {cursors} := {lock_for_repair}(of_group, in_partition);
    now       CONSTANT bigint := {store_time}(test_time);
    long_ago  CONSTANT bigint := 1;
    page      bigint[];
    selected  bigint[];
    reopened  {queued}[];
    repaired  record;
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN;
    END IF;
    page := {select_for_repair}(of_stream, progress, action, ranges, keys, page_size);
    through := page[page_size]; -- null unless the page is full
    selected := ARRAY(SELECT sequence FROM unnest(page) sequence WHERE ranges @> sequence); -- with keys, the page may have others, too
    CASE
    WHEN action = 'discard' THEN
        PERFORM {delete_dead_letters}(of_group, in_partition, selected);
        changed := cardinality(selected);
    WHEN action IN ('replay', 'redrive') THEN
        PERFORM {delete_dead_letters}(of_group, in_partition, selected);
        DELETE FROM {in_flight} lease WHERE lease.sequence = ANY (selected) AND lease.group_id = of_group AND lease.partition = in_partition;
        reopened := {queued_from_log}(of_stream, progress, selected);
        IF action = 'redrive' THEN
            -- Without a due time, the events would all come before new ones. They are queued as if that had happened long
            -- ago, so that a trial redrive doesn't wait for every retry that is already due.
            reopened := ARRAY(SELECT {queued_row}(progress, event.sequence, event.lane, due => long_ago) FROM unnest(reopened) event);
            progress := {change_queued}(progress, long_ago, removed => selected, added => reopened);
        ELSE
            progress := {change_queued}(progress, now, removed => selected, added => reopened);
        END IF;
        changed := cardinality(selected);
    ELSE
        repaired := {repair_queued}(progress, now, action, selected);
        progress := repaired.progress;
        changed := repaired.changed;
        IF action = 'give_up_in_flight' THEN -- only up to through, because the next step covers the others. A null sets no bound
            changed := changed + {give_up_leases}(progress, now, ranges * int8multirange(int8range(0, through, '[]')));
        END IF;
    END CASE;
    IF changed > 0 THEN
        PERFORM {save_cursor}(progress);
    END IF;
END $$;

CALL {set_search_path}($n${repair_events}$n$);
