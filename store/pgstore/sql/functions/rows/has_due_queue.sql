-- has_due_queue reports whether the queue of any key may be served by the time until. It reads no table: update_queues
-- keeps a low-water mark of these times in progress. A ready queue is always due. A wrong "false" leaves queued events
-- waiting.
CREATE OR REPLACE FUNCTION {has_due_queue}(progress {cursors}, until bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.first_ready_turn IS NOT NULL OR (progress.first_delayed_turn <= until) IS TRUE
$$;
