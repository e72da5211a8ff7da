-- waits_for_keys reports whether all that is due in a partition waits for busy keys, so that a fetch would lease
-- nothing. Consumers ask again whenever one of their events is finished, so a fetch finds that out before it locks the
-- cursor. Last_sequence is the end of the log.
--
-- leaves_queued also asks it after a fetch. If in doubt it must return false, which costs only a lock or a fetch.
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
