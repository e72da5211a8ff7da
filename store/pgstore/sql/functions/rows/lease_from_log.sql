-- lease_from_log leases up to wanted new events by calling lease_page repeatedly. To keep the lock short, it stops once
-- the cursor has advanced by max_passed events, or filtering has run past the deadline. deleted counts the events that
-- someone deleted by hand, and last_sequence is the end of the log.
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {lease_from_log}(
    INOUT progress {cursors}, request {fetch_request}, wanted integer, deadline timestamptz,
    OUT leased integer, OUT deleted bigint, OUT last_sequence bigint)
LANGUAGE plpgsql AS $$
DECLARE
    max_passed CONSTANT integer := 10000;
    stop_at    CONSTANT bigint := progress.cursor + max_passed;
    -- If some events may have to wait for their key, it reads more than it needs.
    page_size  integer := wanted * CASE WHEN {keys_can_block}(progress, request) THEN 2 ELSE 1 END;
    page       record;
BEGIN
    leased := 0;
    deleted := 0;
    LOOP
        page := {lease_page}(progress, request, deadline, max_read => page_size, max_leased => wanted - leased);
        progress := page.progress;
        leased := leased + page.leased;
        deleted := deleted + page.deleted;
        last_sequence := page.last_sequence;
        EXIT WHEN leased = wanted OR progress.cursor >= least(last_sequence, stop_at);
        EXIT WHEN request.conditions IS NOT NULL AND clock_timestamp() > deadline;
        IF page.leased = 0 THEN -- a busy key may have flooded the log; see BenchmarkTuning/flood
            page_size := least(4 * page_size, max_passed / 4);
        END IF;
    END LOOP;
END $$;
