-- reorder_queues adapts a partition's queues after order per key has been turned on or off. A key's next event is its
-- lowest sequence if the group is ordered, and otherwise the event that is due first. Each call recomputes one page of
-- queues in lane order. progress.reorder_from is the lane at which the next call continues, or null when done.
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {reorder_queues}(INOUT progress {cursors}, now bigint, has_key_order boolean) LANGUAGE plpgsql AS $$
DECLARE
    page_size   CONSTANT integer := 2000; -- so that the lock is short
    lowest_lane CONSTANT bigint := -9223372036854775807;
    changes     {queue_change}[];
BEGIN
    IF progress.has_key_order <> has_key_order THEN
        progress.has_key_order := has_key_order;
        progress.reorder_from := lowest_lane;
    END IF;
    changes := ARRAY(
        SELECT {turn_change}(queue.lane, waits_since => NULL) FROM {queues} queue
        WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition AND queue.lane >= progress.reorder_from
        ORDER BY queue.lane LIMIT page_size);
    progress.reorder_from := (changes[page_size]).lane; -- null unless the page is full
    IF cardinality(changes) > 0 THEN
        progress := {update_queues}(progress, now, changes);
    END IF;
END $$;
