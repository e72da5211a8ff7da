-- lease_open leases up to wanted open events: queued events that are due, and those in expired (see find_expired).
-- choose_open sorts the events into four lists, and this function acts on them. A dead or gone event may unblock others
-- with its key, so it repeats until a round unblocks nothing.
--
--     expired      the events whose expired lease it hasn't ended, or null
--     leased       the number of new leases
--     gone         the number of events dropped because they no longer exist
--     deleted      how many of those were within the log's bounds, and so must have been deleted by hand
--     dead         the events that it dead-lettered
--     suspect_due  it has hidden a suspect, which stays queued for suspect_delay unless a fetch asks for it
--     has_more     it stopped early to keep the lock short
--
-- If with_delayed is false, delayed queues may be left out. Events without a key have a negative lane.
--
-- Locks: the caller has locked the cursor and the expired leases, and saves the cursor.
CREATE OR REPLACE FUNCTION {lease_open}(
    INOUT progress {cursors}, INOUT expired {queued}[], request {fetch_request}, wanted integer, with_delayed boolean,
    OUT leased integer, OUT gone integer, OUT deleted bigint, OUT dead {queued}[], OUT suspect_due boolean, OUT has_more boolean)
LANGUAGE plpgsql AS $$
DECLARE
    max_unleased CONSTANT integer := 1000; -- events that are hidden, dead or gone
    unleased     integer := 0;
    chosen       record;
    taken        {queued}[]; -- the four lists together
    sequences    bigint[];
    lanes        bigint[];
    are_blocked  boolean;
    ended        {queued}[];
    to_queue     {queued}[];
BEGIN
    leased := 0;
    gone := 0;
    deleted := 0;
    suspect_due := false;
    has_more := false;
    -- A fetch for a suspect also takes hidden events, whose queues are not due.
    WHILE leased < wanted AND NOT has_more AND (expired IS NOT NULL OR {has_due_queue}(progress, request.now) OR request.for_suspect) LOOP
        chosen := {choose_open}(progress, expired, request, wanted - leased, with_delayed);
        taken := chosen.leased || chosen.hidden || chosen.dead || chosen.gone;
        EXIT WHEN taken IS NULL AND expired IS NULL;
        SELECT array_agg(event.sequence), array_agg(event.lane) INTO sequences, lanes FROM unnest(taken) event;

        -- End the expired leases that it takes, and queue the events of those that must wait for their key:
        --   - If it takes 5 of an ordered key and 6 kept its lease, the old consumer could still finish 6 before 5.
        --   - If it can take nothing, their keys are blocked. Each fetch would find the same leases, and no later ones.
        to_queue := NULL;
        IF expired IS NOT NULL THEN
            are_blocked := taken IS NULL AND leased = 0 AND {keys_can_block}(progress, request)
                           AND NOT request.for_suspect AND request.ordering <> 'partition';
            SELECT array_agg(event) FILTER (WHERE is_taken OR must_wait),
                   array_agg(event) FILTER (WHERE NOT is_taken AND must_wait),
                   array_agg(event) FILTER (WHERE NOT is_taken AND NOT must_wait)
            INTO ended, to_queue, expired
            FROM (
                SELECT event, event.sequence IN (SELECT unnest(sequences)) AS is_taken,
                       event.lane >= 0 AND (are_blocked OR (progress.has_key_order AND event.lane IN (SELECT unnest(lanes)))) AS must_wait
                FROM unnest(expired) event OFFSET 0
            ) judged;
            progress := {end_leases}(progress, request.now, ended, to_queue);
        END IF;
        progress := {change_queued}(progress, request.now, removed => sequences, added => chosen.hidden, served_lanes => lanes);

        IF chosen.leased IS NOT NULL THEN
            -- Each lease is a run of its own (see fetched_events), because attempts and reasons differ.
            INSERT INTO {in_flight} (
                group_id, partition, sequence, lane, attempts, strikes, is_held, is_woken, reason, claim, consumer, expires, is_alone, run_end)
            SELECT event.group_id, event.partition, event.sequence, event.lane, event.attempts, event.strikes, event.is_held, event.is_woken, event.reason,
                   request.claim, request.consumer, request.expires, request.for_suspect, event.sequence
            FROM unnest(chosen.leased) event;
            progress.expiry_floor := least(progress.expiry_floor, request.expires);
            leased := leased + cardinality(chosen.leased);
        END IF;
        IF chosen.gone IS NOT NULL THEN
            gone := gone + cardinality(chosen.gone);
            SELECT deleted + count(*) INTO deleted FROM {find_partition}(request.stream_id, progress.partition) log, unnest(chosen.gone) event
            WHERE event.sequence >= log.first_sequence;
        END IF;
        IF chosen.dead IS NOT NULL THEN
            PERFORM {add_dead_letters}(request.now, chosen.dead);
            dead := dead || chosen.dead;
        END IF;
        suspect_due := suspect_due OR chosen.hidden IS NOT NULL;

        EXIT WHEN coalesce(chosen.hidden, chosen.dead, chosen.gone, to_queue) IS NULL;
        unleased := unleased + coalesce(cardinality(chosen.hidden || chosen.dead || chosen.gone), 0);
        has_more := unleased >= max_unleased;
    END LOOP;
    IF deleted > 0 THEN -- replays can bring up the same event again, but a group misses no more than it has reached
        progress.missed := least(progress.missed + deleted, progress.cursor);
    END IF;
END $$;
