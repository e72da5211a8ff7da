-- waits_for_keys reports whether everything that is due in a partition is blocked by busy keys, so that a fetch would
-- lease nothing. Consumers fetch whenever they finish an event, so it is worth finding this out before locking the
-- cursor. last_sequence is the end of the log. When in doubt it must return false, which costs only a lock, or a
-- needless fetch when leaves_queued is the caller.
-- Locks: none.
CREATE OR REPLACE FUNCTION {waits_for_keys}(progress {cursors}, last_sequence bigint, request {fetch_request}) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT {keys_can_block}(progress, request)
       OR progress.cursor < last_sequence -- there are new events
       OR request.for_suspect             -- it also takes events whose queue is not due
       OR {needs_sweep}(progress, request.now)
       OR {needs_reorder}(progress, request.ordering) THEN
        RETURN false;
    END IF;
    RETURN cardinality({due_lanes}(progress, request, expired_sequences => '{}', with_delayed => true, max_lanes => 1)) = 0;
END $$;
