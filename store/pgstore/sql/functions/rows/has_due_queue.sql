-- has_due_queue reports whether any key's queue can be served by the time until. A ready queue is always due. It reads
-- no table, because update_queues keeps the earliest turns in progress. A false negative would leave queued events
-- waiting.
CREATE OR REPLACE FUNCTION {has_due_queue}(progress {cursors}, until bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.first_ready_turn IS NOT NULL OR (progress.first_delayed_turn <= until) IS TRUE
$$;
