-- reopen_queues lets fetches serve a partition's postponed keys again (store.OpenKeys), for example after an operator
-- has resumed them.
--
-- A queue's turn, the time from which a fetch may serve it, is the later of waits_since and its next event's due time.
-- close_queues postpones a turn by setting waits_since to a future time, and this function sets it back to now. Queues
-- that are delayed only by a retry are unaffected.
--
-- keys lists the queues to reopen. If it is null, the function examines one page of the queues with future turns,
-- starting at from_turn, and next_turn is where the next call starts, or null after the last page. changed counts the
-- reopened queues, and is null if the group has no cursor in this partition.
--
-- Several queues can share a turn, so the next page starts at this page's last turn. If a full page reopened nothing,
-- that could repeat forever, so the next page then starts 1 µs later. A postponed queue with exactly that turn may be
-- missed as a result, and has to wait for its turn.
--
-- Locks: the cursor.
CREATE OR REPLACE FUNCTION {reopen_queues}(
    of_group bigint, in_partition integer, test_time bigint, keys text[], from_turn bigint, OUT changed bigint, OUT next_turn bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    page_size CONSTANT integer := 1000; -- so that the lock is short
    progress  {cursors} := {lock_cursor}(of_group, in_partition, may_wait => true);
    now       CONSTANT bigint := {store_time}(test_time);
    page      {queues}[];
    changes   {queue_change}[];
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN;
    END IF;
    IF keys IS NULL THEN
        page := ARRAY(SELECT queue FROM {queues_by_turn}(progress, delayed => true, from_turn => greatest(from_turn, now + 1)) queue LIMIT page_size);
    ELSE
        page := ARRAY(
            SELECT queue FROM (SELECT DISTINCT {lane_of}(of_group, in_partition, key) AS lane FROM unnest(keys) key) wanted,
                              {find_queue}(progress, wanted.lane) queue);
    END IF;
    changes := ARRAY(SELECT {turn_change}(queue.lane, waits_since => now) FROM unnest(page) queue WHERE queue.waits_since > now);
    changed := cardinality(changes);
    IF changed > 0 THEN
        PERFORM {save_cursor}({update_queues}(progress, now, changes));
    END IF;
    IF keys IS NULL AND cardinality(page) = page_size THEN
        next_turn := (page[page_size]).turn; -- further queues may have the same turn
        IF changed = 0 THEN
            next_turn := next_turn + 1; -- or the next call would see the same page
        END IF;
    END IF;
END $$;

CALL {set_search_path}($n${reopen_queues}$n$);
