-- leaves_queued reports whether a fetch has left queued events that another fetch could lease right away. When in doubt
-- it must return true, which costs only a needless fetch. queued_before is how many events were queued when the fetch
-- started, and is_full means that it leased as many as it wanted.
-- Locks: none.
CREATE OR REPLACE FUNCTION {leaves_queued}(progress {cursors}, request {fetch_request}, queued_before bigint, is_full boolean)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT {has_due_queue}(progress, request.now) THEN
        RETURN false;
    ELSIF NOT is_full AND NOT {is_round_robin}(queued_before, request) THEN -- it has seen all queued events
        RETURN false;
    END IF;
    request.claim := ~request.claim; -- ask as another fetch would, for which the keys of this one are busy
    RETURN NOT {waits_for_keys}(progress, progress.cursor, request);
END $$;
