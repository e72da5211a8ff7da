-- lease_page reads up to max_read new events and moves the cursor past them. It leases each event, or queues it if
-- per-key order or a per-key limit blocks it. The page ends early once max_leased is reached. If max_leased is 0, it
-- queues every event.
--
--     leased         the number of new leases
--     deleted        gaps in the sequences, which can only be events that someone deleted by hand
--     last_sequence  the end of the log
--
-- Deleted events, and events that were trimmed before the group reached them, are added to progress.missed.
--
-- Two invariants must hold here, and in lease_live, which does the same job for a few events. Every matching event that
-- the cursor moves past gets a row in in_flight or queued unless it is erased, because an event without a row counts as
-- finished. And no new lease may expire before expiry_floor.
--
-- In read_page's result, a null lane marks an event that is erased or that the filter hasn't checked. The sequences may
-- go beyond read_through, but the cursor must not.
--
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {lease_page}(
    INOUT progress {cursors}, request {fetch_request}, deadline timestamptz, max_read integer, max_leased integer,
    OUT leased integer, OUT deleted bigint, OUT last_sequence bigint)
LANGUAGE plpgsql AS $$
DECLARE
    page       record;
    blocked    bigint[];
    free       bigint[]; -- the sequences that are not blocked, ascending
    free_lanes bigint[];
    to_queue   {queued}[];
BEGIN
    -- Read a page, and split it into free and blocked events.
    SELECT * INTO page FROM {read_page}(progress, request, max_read, deadline);
    free := page.sequences;
    free_lanes := page.lanes;
    IF max_leased = 0 THEN
        blocked := free;
    ELSIF free IS NOT NULL AND {keys_can_block}(progress, request) THEN
        blocked := {find_blocked}(progress, request, free, free_lanes);
    END IF;
    IF cardinality(blocked) > 0 OR array_position(free_lanes, NULL) > 0 THEN
        SELECT array_agg(event.sequence), array_agg(event.lane) INTO free, free_lanes
        FROM unnest(page.sequences, page.lanes) AS event(sequence, lane)
        WHERE event.lane IS NOT NULL AND event.sequence <= page.read_through AND event.sequence NOT IN (SELECT unnest(blocked));
    END IF;

    -- If more are free than it may lease, end the page at the last lease. The events after that stay new.
    leased := coalesce(cardinality(free), 0);
    IF leased > max_leased THEN
        leased := max_leased;
        free := free[:leased];
        free_lanes := free_lanes[:leased];
        page.read_through := free[leased];
    END IF;

    IF leased > 0 THEN
        INSERT INTO {in_flight} (group_id, partition, sequence, lane, claim, consumer, expires, run_end)
        SELECT progress.group_id, progress.partition, event.sequence, event.lane, request.claim, request.consumer, request.expires,
               CASE WHEN free[leased] - free[1] >= leased THEN event.sequence -- with gaps, each lease is a run of its own
                    WHEN event.sequence = free[1] THEN free[leased] END       -- all are one run; see fetched_events
        FROM (SELECT unnest(free) AS sequence, unnest(free_lanes) AS lane) event;
        progress.expiry_floor := least(progress.expiry_floor, request.expires);
    END IF;
    IF cardinality(blocked) > 0 THEN
        to_queue := ARRAY(
            SELECT {queued_row}(progress, event.sequence, event.lane) FROM unnest(page.sequences, page.lanes) AS event(sequence, lane)
            WHERE event.lane IS NOT NULL AND event.sequence <= page.read_through AND event.sequence IN (SELECT unnest(blocked)));
        progress := {change_queued}(progress, request.now, removed => NULL, added => to_queue);
    END IF;

    deleted := 0;
    IF request.types IS NULL AND request.conditions IS NULL THEN -- a gap cannot be told from an event that a filter excludes
        -- width_bucket counts the sequences up to read_through.
        deleted := page.read_through - page.read_after - coalesce(width_bucket(page.read_through, page.sequences), 0);
    END IF;
    last_sequence := page.last_sequence;
    progress.missed := progress.missed + (page.read_after - progress.cursor) + deleted;
    progress.cursor := page.read_through;
END $$;
