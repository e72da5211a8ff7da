-- close_queues makes fetches skip some keys' queued events for a while, for example because of a rate limit. closed
-- maps each key to the end of its wait; see store.Turns. Only queues that are due are changed. reopen_queues ends the
-- wait early.
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {close_queues}(INOUT progress {cursors}, now bigint, closed jsonb) LANGUAGE plpgsql AS $$
DECLARE
    changes {queue_change}[] := ARRAY(
        SELECT {turn_change}(queue.lane, waits_since => closing.until::bigint)
        FROM jsonb_each_text(closed) AS closing(key, until)
        CROSS JOIN LATERAL {find_queue}(progress, {lane_of}(progress.group_id, progress.partition, closing.key)) queue
        WHERE closing.until::bigint > now AND (queue.turn <= now OR NOT queue.is_delayed));
BEGIN
    IF cardinality(changes) > 0 THEN
        progress := {update_queues}(progress, now, changes);
    END IF;
END $$;
