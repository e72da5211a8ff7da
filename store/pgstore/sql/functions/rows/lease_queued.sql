-- lease_queued leases up to wanted events that the group has reached before: queued ones that are due, such as retries, and those whose lease has expired.
-- Each key has its own queue, and a lane is the hash of a key. If with_delayed is false, keys whose next event was given a delay may be left
-- out, so that retries do not starve other events. If request.for_suspect is set, the fetch wants only a possible poison message, to handle it alone.
--
-- In the state of the fetch it updates progress (the group's row in cursors), expired (the expired leases, or null), remaining (how many more events
-- the fetch may lease), and the fields for store.FetchReport, such as suspect_due. No lease may expire before progress.expiry_floor: scans start there.
--
-- choose_queued has the rules, and this function carries out its four lists:
--
--     leased   get a row in in_flight; its run_end is the last of the consecutive sequences that are read together, here its own
--     hidden   may be poison messages, and are queued again with a later due time
--     dead     become dead letters
--     gone     no longer exist, and are dropped
--
-- An event that is dead or gone may unblock others of its key, so the function works in rounds until one has unblocked nothing. With order per key,
-- end_expired also queues the other expired leases of a key, which takes another round.
--
-- A lease keeps the marks of its event: strikes (suspicion of being a poison message), is_held (a circuit breaker has deferred it) and is_woken (that
-- wait was ended early).
--
-- Locks: the caller has locked the cursor, and saves it.
-- sql/migrations/0024_rows.sql defines the tables and types. A change of the code needs a new migration; see functions.go.
CREATE OR REPLACE FUNCTION {lease_queued}(INOUT state {fetch_state}, request {fetch_request}, wanted integer, with_delayed boolean) LANGUAGE plpgsql AS $$
DECLARE
    max_unleased    CONSTANT integer := 1000; -- events that are hidden, dead or gone, so that the lock is short
    unleased        integer := 0;
    chosen          record;
    taken           {queued}[]; -- the four lists together
    sequences       bigint[];
    lanes           bigint[];
    queued_before   bigint;
    has_queued_more boolean := false;
BEGIN
    -- A fetch for a suspected poison message also takes hidden events, whose queues are not due.
    WHILE wanted > 0 AND (state.expired IS NOT NULL OR {has_due_queue}(state.progress, request.now) OR request.for_suspect) LOOP
        chosen := {choose_queued}(state, request, wanted, with_delayed);
        taken := chosen.leased || chosen.hidden || chosen.dead || chosen.gone;
        EXIT WHEN taken IS NULL;

        -- First remove the old rows of the events: an expired lease has the same primary key as the new one.
        has_queued_more := false;
        IF state.expired IS NOT NULL THEN
            queued_before := (state.progress).queued_count;
            state := {end_expired}(state, request.now, taken);
            has_queued_more := (state.progress).queued_count > queued_before;
        END IF;
        SELECT array_agg(event.sequence), array_agg(event.lane) INTO sequences, lanes FROM unnest(taken) event;
        state.progress := {change_queued}(state.progress, request.now, removed => sequences, added => chosen.hidden, served_lanes => lanes);

        IF chosen.leased IS NOT NULL THEN
            -- Each lease is a run of its own (run_end; see fetched_events), because attempts and reasons differ between these events.
            INSERT INTO {in_flight} (
                group_id, partition, sequence, lane, attempts, strikes, is_held, is_woken, reason, claim, consumer, expires, is_alone, run_end)
            SELECT event.group_id, event.partition, event.sequence, event.lane, event.attempts, event.strikes, event.is_held, event.is_woken, event.reason,
                   request.claim, request.consumer, request.expires, request.for_suspect, event.sequence
            FROM unnest(chosen.leased) event;
            state.progress.expiry_floor := least((state.progress).expiry_floor, request.expires);
            state.remaining := state.remaining - cardinality(chosen.leased);
            wanted := wanted - cardinality(chosen.leased);
        END IF;
        IF chosen.gone IS NOT NULL THEN
            state := {count_gone}(state, request.stream_id, chosen.gone);
        END IF;
        IF chosen.dead IS NOT NULL THEN
            PERFORM {add_dead_letters}(request.now, chosen.dead);
            state.dead := state.dead || chosen.dead;
        END IF;
        state.suspect_due := state.suspect_due OR chosen.hidden IS NOT NULL;

        EXIT WHEN cardinality(chosen.leased) = cardinality(taken) AND NOT has_queued_more;
        unleased := unleased + cardinality(taken) - coalesce(cardinality(chosen.leased), 0);
        IF unleased >= max_unleased THEN
            state.is_cut_short := true;         -- new events must wait
            state.skipped := state.skipped + 1; -- and the consumer fetches again at once
            EXIT;
        END IF;
    END LOOP;
END $$;
