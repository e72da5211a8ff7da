-- lease_next leases up to wanted events in one partition: first those that the group has reached before, such as retries and expired leases, and then
-- new ones from the log. If with_delayed is false, it may leave out the keys whose next event had a due time. fetch_partition uses that
-- for half of a fetch, so that many retries cannot starve the other events. The functions that it calls update the state of the fetch:
--
--     progress   the group's row in cursors. Its cursor is the last event that the group has reached, and queued_count is how many wait without a lease
--     expired    the events whose lease has expired, or null
--     remaining  how many more events the whole fetch may lease
--
-- New events must not overtake older ones, so lease_queued has to come first. take_new then moves the cursor: it leases new events, and queues those that
-- must wait for their key. The loop ends once the cursor has passed max_passed events.
--
-- After a page without a lease, it reads a larger one. BenchmarkTuning/flood needs that.
--
-- Locks: the caller has locked the cursor, and saves it.
-- sql/migrations/0024_rows.sql defines the tables and types. A change of the code needs a new migration; see functions.go.
CREATE OR REPLACE FUNCTION {lease_next}(INOUT state {fetch_state}, request {fetch_request}, wanted integer, with_delayed boolean) LANGUAGE plpgsql AS $$
DECLARE
    max_passed       CONSTANT integer := 10000;                    -- new events, so that the lock is short
    reserved         CONSTANT integer := state.remaining - wanted; -- what this call must leave of state.remaining
    page_size        integer;
    stop_at          bigint;
    remaining_before integer;
BEGIN
    IF (state.progress).queued_count > 0 OR state.expired IS NOT NULL THEN
        state := {lease_queued}(state, request, wanted, with_delayed);
        IF state.is_cut_short THEN -- it has not seen all older events
            RETURN;
        ELSIF request.ordering = 'partition' AND ((state.progress).queued_count > 0 OR state.expired IS NOT NULL) THEN -- older events still wait
            RETURN;
        END IF;
    END IF;
    -- A new event is never a suspected poison message. With rate limits, fetch_partition has queued the new events already.
    IF request.for_suspect OR {has_rate_limits}(request) THEN
        RETURN;
    END IF;

    -- If some events may have to wait for their key, it reads more than it needs.
    page_size := (state.remaining - reserved) * CASE WHEN {keys_can_block}(state.progress, request) THEN 2 ELSE 1 END;
    stop_at := (state.progress).cursor + max_passed;
    WHILE state.remaining > reserved AND (state.progress).cursor < least(state.last_sequence, stop_at) LOOP
        remaining_before := state.remaining;
        state := {take_new}(state, request, max_read => page_size, max_leased => state.remaining - reserved);
        IF state.remaining = remaining_before THEN -- a busy key may have flooded the log, and the events of other keys lie behind the flood
            page_size := least(4 * page_size, max_passed / 4);
        END IF;
    END LOOP;
END $$;
