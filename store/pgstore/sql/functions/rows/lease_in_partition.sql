-- lease_in_partition leases up to wanted events in one partition, whose log ends at last_sequence, and returns that
-- partition's share of lease_in_group's results. Each step takes progress and returns a changed copy, which step 5
-- saves. Fetches on the fast path (lease_live) don't come here, so a new rule also needs a condition in is_live.
-- Locks: the caller has locked the cursor; this function locks a page of expired leases.
CREATE OR REPLACE FUNCTION {lease_in_partition}(
    before {cursors}, last_sequence bigint, request {fetch_request}, wanted integer, deadline timestamptz,
    OUT leased integer, OUT must_repeat boolean, OUT left_over bigint, OUT skipped bigint, OUT missed bigint, OUT deleted bigint,
    OUT key_waits boolean, OUT suspect_due boolean, OUT dead {queued}[])
LANGUAGE plpgsql AS $$
DECLARE
    long_queue     CONSTANT integer := 16;   -- queues count as long from this average number of events
    max_examined   CONSTANT integer := 4000; -- with more queued events, counting their keys would cost too much
    progress       {cursors} := before;
    expired        {queued}[];       -- the events of expired leases that it may still take over, or null
    has_expired    boolean := false; -- it has found any
    has_more_open  boolean := false; -- it has not seen all open events that are due, so new ones must wait
    with_delayed   boolean;
    goal           integer;          -- the value of leased at which a round of step 4 ends
    many_wait      boolean;          -- many events wait for their keys
    are_spread     boolean := false; -- and they do so in short queues, which soon give way by themselves
    spares_for_new boolean;
    spared         integer;          -- how much of that goal the open events leave to new ones
    expired_page   record;
    from_open      record;
    from_log       record;
    queued_page    record;
BEGIN
    leased := 0;
    must_repeat := false;
    skipped := 0;
    missed := 0;
    deleted := 0;
    key_waits := false;
    suspect_due := false;

    -- 1. Adapt the queues to a new ordering. Until all follow it, nothing may be leased.
    IF {needs_reorder}(progress, request.ordering) THEN
        progress := {reorder_queues}(progress, request.now, request.ordering = 'key');
        IF {needs_reorder}(progress, request.ordering) THEN
            must_repeat := true;
            left_over := greatest(last_sequence - progress.cursor, 1);
            PERFORM {save_cursor}(progress);
            RETURN;
        END IF;
    END IF;

    -- 2. Find expired leases. The sweep makes the time of the first expiry exact, and often shows that there are none.
    IF {needs_sweep}(progress, request.now) THEN
        progress := {sweep_leases}(progress);
        has_expired := {needs_sweep}(progress, request.now);
        IF has_expired THEN
            expired_page := {find_expired}(progress, request, wanted);
            progress := expired_page.progress;
            expired := expired_page.events;
            has_more_open := expired_page.has_more;
        END IF;
    END IF;

    -- 3. With rate limits (store.Turns), queue up to 5,000 new events, and postpone the keys that are over their rate.
    IF {has_rate_limits}(request) THEN
        IF progress.cursor < last_sequence AND request.turn_new > 0 THEN
            queued_page := {lease_page}(progress, request, deadline, max_read => least(request.turn_new, 5000)::integer, max_leased => 0);
            skipped := (queued_page.progress).cursor - progress.cursor - ((queued_page.progress).queued_count - progress.queued_count);
            missed := (queued_page.progress).missed - progress.missed;
            deleted := queued_page.deleted;
            progress := queued_page.progress;
            last_sequence := queued_page.last_sequence;
            must_repeat := progress.cursor < last_sequence;
        END IF;
        IF request.closed IS NOT NULL AND {has_due_queue}(progress, request.now) THEN
            progress := {close_queues}(progress, request.now, request.closed);
        END IF;
    END IF;

    -- 4. Lease open events, and then new ones. If many are delayed, a first round offers half of the fetch to the others.
    -- If many wait in long queues, new events get half of the first round, or enough backlogs would starve all other keys.
    many_wait := progress.queued_count > {few_events}() AND {keys_can_block}(progress, request)
                 AND NOT (request.ordering = 'partition' OR request.is_open_first OR request.for_suspect OR {has_rate_limits}(request));
    IF many_wait AND progress.queued_count < max_examined THEN
        are_spread := EXISTS (
            SELECT FROM {queues_by_turn}(progress, false, progress.first_ready_turn, request.now) OFFSET progress.queued_count / long_queue);
    END IF;
    spares_for_new := many_wait AND NOT are_spread AND progress.cursor < last_sequence;
    with_delayed := request.ordering = 'partition' OR NOT {spares_half}(progress, request);
    LOOP
        IF request.ordering = 'partition' THEN -- a valid lease blocks all other events
            EXIT WHEN EXISTS (SELECT FROM {leases_in}(progress) OFFSET coalesce(cardinality(expired), 0));
        END IF;
        goal := CASE WHEN with_delayed THEN wanted ELSE (wanted + (request.claim & 1)) / 2 END; -- it rounds at random
        spared := CASE WHEN spares_for_new THEN least((goal + (request.claim >> 2 & 1)) / 2, last_sequence - progress.cursor) ELSE 0 END;
        IF progress.queued_count > 0 OR expired IS NOT NULL THEN
            from_open := {lease_open}(progress, expired, request, goal - spared - leased, with_delayed);
            progress := from_open.progress;
            expired := from_open.expired;
            leased := leased + from_open.leased;
            skipped := skipped + from_open.gone;
            missed := missed + from_open.deleted;
            deleted := deleted + from_open.deleted;
            dead := dead || from_open.dead;
            suspect_due := suspect_due OR from_open.suspect_due;
            has_more_open := has_more_open OR from_open.has_more;
            EXIT WHEN request.ordering = 'partition' AND (progress.queued_count > 0 OR expired IS NOT NULL);
        END IF;
        -- A new event is never a suspect. With rate limits, step 3 has queued the new events.
        IF leased < goal AND progress.cursor < last_sequence AND NOT (has_more_open OR request.for_suspect OR {has_rate_limits}(request)) THEN
            from_log := {lease_from_log}(progress, request, goal - leased, deadline);
            leased := leased + from_log.leased;
            skipped := skipped + (from_log.progress).cursor - progress.cursor - from_log.leased;
            missed := missed + (from_log.progress).missed - progress.missed;
            deleted := deleted + from_log.deleted;
            progress := from_log.progress;
            last_sequence := from_log.last_sequence;
        END IF;
        EXIT WHEN with_delayed AND (NOT spares_for_new OR leased = wanted);
        with_delayed := true;
        spares_for_new := false;
    END LOOP;

    -- 5. Save the cursor.
    IF leased > 0 OR has_expired OR progress.cursor > before.cursor OR progress.queued_count < before.queued_count THEN
        IF has_expired THEN
            progress := {sweep_leases}(progress);
        END IF;
        IF leased > {few_events}() OR hashint8(request.now + progress.cursor) & 7 = 0 THEN -- or one small fetch in eight
            progress := {raise_marks}(progress, request);
        END IF;
    END IF;
    IF leased > 0 THEN
        progress.sweep_at := least(progress.sweep_at, request.expires);
    END IF;
    IF progress IS DISTINCT FROM before THEN
        PERFORM {save_cursor}(progress);
    END IF;

    -- 6. Say what is left.
    left_over := greatest(last_sequence - progress.cursor, 0);
    IF progress.queued_count > 0 OR has_expired OR has_more_open THEN
        must_repeat := must_repeat OR (has_more_open AND leased = 0);
        key_waits := {keys_can_block}(progress, request) AND {has_due_queue}(progress, request.now);
        IF left_over = 0 AND (has_expired OR has_more_open OR {leaves_queued}(progress, request, before.queued_count, is_full => leased = wanted)) THEN
            left_over := 1;
        END IF;
        -- Short queues are part of the backlog, for which consumers make larger fetches. A few long ones are not,
        -- because larger fetches would not get through them any sooner.
        IF are_spread AND left_over > 0 AND leased = wanted THEN
            left_over := left_over + progress.queued_count;
        END IF;
    END IF;
END $$;
