-- Changed functions. Their files in sql/functions say what they do.

CREATE OR REPLACE FUNCTION {lease_events}(
    of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint,
    OUT is_in_rows boolean, OUT new_config text, OUT new_hash bigint,
    OUT leased integer, OUT must_repeat boolean, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[],
    OUT skipped bigint, OUT missed bigint, OUT deleted bigint, OUT key_waits boolean, OUT suspect_due boolean, OUT dead text)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    request       {fetch_request} := jsonb_populate_record(NULL::{fetch_request}, request_json);
    test_time     CONSTANT bigint := request.now;
    lock_seed     CONSTANT bigint := $n${cursors}$n$::regclass::bigint << 16; -- a copy of the schema has the same group IDs
    settings      jsonb;
    work          record;
    progress      {cursors};
    last_sequence bigint;
    may_wait      boolean;
    has_waited    boolean := false;
    deadline      timestamptz; -- for passing events that the filter excludes
    shortcut      record;
    part          record;
    dead_events   {queued}[];
    ignored       text;        -- an assignment costs less than PERFORM
BEGIN
    leased := 0;
    must_repeat := false;
    left_over := 0;
    skipped := 0;
    missed := 0;
    deleted := 0;
    key_waits := false;
    suspect_due := false;
    IF current_setting('transaction_read_only') = 'on' THEN -- fail on a former primary, where nothing would ever be due
        PERFORM FROM {cursors} WHERE false FOR UPDATE;
    END IF;

    -- The usual fetch has one partition with a few new events, and nobody else at its cursor. It locks that first, so
    -- one look at the settings suffices: they are newer than the lock and than each event that it passes.
    IF cardinality(partitions) = 1 THEN
        SELECT stored AS progress, log.last_sequence INTO work
        FROM {cursors} stored, {find_partition}(request.stream_id, partitions[1]) log
        WHERE stored.group_id + 0 = of_group AND stored.partition + 0 = partitions[1] AND stored.ctid = ( -- see save_cursor
            SELECT newest.ctid FROM {cursors} newest
            WHERE newest.group_id = of_group AND newest.partition BETWEEN partitions[1] AND partitions[1]
            ORDER BY newest.partition DESC LIMIT 1)
          AND CASE WHEN {is_live}(stored, log.last_sequence, request, request.max_events)
                   THEN pg_try_advisory_xact_lock(hashint8extended(of_group, lock_seed + stored.partition)) END
        FOR UPDATE OF stored SKIP LOCKED;
        IF FOUND THEN
            last_sequence := work.last_sequence;
            ignored := set_config('synchronous_commit', 'off', true);
        END IF;
    END IF;

    -- A group that is being deleted has no name. "|| ''" keeps that test from using the index on names.
    SELECT g.config, g.stream_id INTO settings, request.stream_id FROM {groups} g
    WHERE g.id = of_group AND g.name || '' IS NOT NULL AND g.in_rows;
    is_in_rows := FOUND;
    new_hash := jsonb_hash_extended(settings, 0);
    IF NOT is_in_rows OR new_hash IS DISTINCT FROM config_hash THEN
        new_config := settings;
        RETURN;
    END IF;
    request.now := {store_time}(test_time);
    IF (settings ->> 'paused_until')::bigint > request.now THEN
        RETURN;
    END IF;
    IF last_sequence IS NOT NULL THEN
        shortcut := {lease_live}(work.progress, last_sequence, request, request.now + duration);
        IF shortcut.leased IS NOT NULL THEN
            leased := shortcut.leased;
            skipped := shortcut.skipped;
            visited := partitions;
            last_sequences := ARRAY[last_sequence];
            RETURN;
        END IF;
    END IF;

    FOR work IN
        SELECT * FROM {cursors_with_work}(request.stream_id, of_group, request.ordering, partitions, request.now, {due_by}(request))
    LOOP
        progress := work.progress;
        last_sequence := work.last_sequence;
        visited := visited || progress.partition;
        last_sequences := last_sequences || last_sequence;
        -- A fetch of no events is never full: it queues events for rate limits.
        IF (leased > 0 AND leased = request.max_events) OR (skipped > {few_events}() AND clock_timestamp() > deadline) THEN
            left_over := left_over + greatest(last_sequence - progress.cursor, 1);
            EXIT;
        END IF;
        IF progress.cursor >= last_sequence AND {waits_for_keys}(progress, last_sequence, request) THEN
            key_waits := true;
            CONTINUE;
        END IF;

        -- One append can wake many processes, and most come too late. If they waited for the cursor's row, each change
        -- would wake them all, and each would write. So they wait for an advisory lock, and then look again.
        may_wait := NOT has_waited;
        has_waited := true;
        IF may_wait AND NOT pg_try_advisory_xact_lock(hashint8extended(of_group, lock_seed + progress.partition)) THEN
            PERFORM pg_advisory_xact_lock(hashint8extended(of_group, lock_seed + progress.partition));
            request.now := {store_time}(test_time);
            SELECT * INTO work FROM {cursors_with_work}(
                request.stream_id, of_group, request.ordering, ARRAY[progress.partition], request.now, {due_by}(request));
            CONTINUE WHEN NOT FOUND;
            last_sequence := work.last_sequence;
            IF {waits_for_keys}(work.progress, last_sequence, request) THEN
                key_waits := true;
                CONTINUE;
            END IF;
        END IF;
        progress := {lock_cursor}(of_group, progress.partition, may_wait);
        IF progress.group_id IS NULL THEN -- somebody else has the lock, and may leave events
            must_repeat := must_repeat OR leased = 0;
            left_over := left_over + 1;
            CONTINUE;
        END IF;

        IF request.expires IS NULL THEN -- leases begin with the first lock, so that the wait does not shorten them
            request.now := {store_time}(test_time);
            request.expires := request.now + duration;
            deadline := CASE WHEN test_time IS NULL THEN clock_timestamp() + interval '100 ms' END;
            ignored := set_config('synchronous_commit', 'off', true); -- a lost lease costs only another delivery
        END IF;
        IF {is_live}(progress, last_sequence, request, request.max_events - leased) THEN
            shortcut := {lease_live}(progress, last_sequence, request, request.expires);
            IF shortcut.leased IS NOT NULL THEN
                leased := leased + shortcut.leased;
                skipped := skipped + shortcut.skipped;
                CONTINUE;
            END IF;
        END IF;
        part := {lease_in_partition}(progress, last_sequence, request, request.max_events - leased, deadline);
        leased := leased + part.leased;
        must_repeat := must_repeat OR part.must_repeat;
        left_over := left_over + part.left_over;
        skipped := skipped + part.skipped;
        missed := missed + part.missed;
        deleted := deleted + part.deleted;
        key_waits := key_waits OR part.key_waits;
        suspect_due := suspect_due OR part.suspect_due;
        dead_events := dead_events || part.dead;
    END LOOP;

    -- Each statement above has had a newer snapshot than the check of the settings. It may have seen an event that was
    -- appended after a change of the filter, and must not pass that by the old one. The caller repeats the call.
    -- Consumers often write holds and announced, which no fetch depends on.
    IF request.expires IS NOT NULL THEN
        PERFORM FROM {groups} g
        WHERE g.id = of_group AND (g.config = settings OR g.config - ARRAY['holds', 'announced'] = settings - ARRAY['holds', 'announced']);
        IF NOT FOUND THEN
            RAISE 'the settings of the group have changed during the fetch' USING ERRCODE = 'serialization_failure';
        END IF;
    END IF;
    IF dead_events IS NOT NULL THEN
        dead := {describe_dead}(dead_events);
    END IF;
END $$;

CALL {set_search_path}($n${lease_events}$n$);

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
        ELSE
            PERFORM {refresh_stand_in}(progress);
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

    -- 5. Save the cursor. Progress without a lease schedules a sweep, too, because that refreshes the stand-in.
    IF leased > 0 OR has_expired OR progress.cursor > before.cursor OR progress.queued_count < before.queued_count THEN
        IF has_expired THEN
            progress := {sweep_leases}(progress);
        END IF;
        IF leased > {few_events}() OR hashint8(request.now + progress.cursor) & 7 = 0 THEN -- or one small fetch in eight
            progress := {raise_marks}(progress, request);
        END IF;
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

CREATE OR REPLACE FUNCTION {next_by_lane}(
    progress {cursors}, request {fetch_request}, expired {queued}[], expired_sequences int8multirange, wanted integer, with_delayed boolean)
RETURNS {queued}[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    takes_turns CONSTANT boolean := {is_round_robin}(progress.queued_count, request);
    -- Without round-robin, at most few_events are queued, so this covers all of them.
    max_listed  CONSTANT integer := CASE WHEN takes_turns THEN wanted ELSE greatest(wanted, {few_events}()) END;
    lanes       {due_lane}[] := {due_lanes}(progress, request, expired_sequences, with_delayed, max_lanes => max_listed);
    coin_flip   CONSTANT boolean := request.claim & 2 = 0; -- lease_in_partition uses the lowest bit
    per_lane    integer;
BEGIN
    IF expired IS NOT NULL THEN
        lanes := {add_expired_lanes}(lanes, progress, request, expired, expired_sequences, max_lanes => max_listed);
    END IF;
    IF cardinality(lanes) = 0 THEN
        RETURN '{}';
    END IF;
    per_lane := CASE WHEN takes_turns THEN (wanted - 1) / cardinality(lanes) + 1 ELSE max_listed END; -- the division rounds up
    RETURN ARRAY(
        SELECT candidate.event
        FROM unnest(lanes) AS due_lane(lane, first_queued, turn, room) -- turn is the time since which the lane has waited to be served
        CROSS JOIN LATERAL (SELECT {is_ordered_lane}(progress, due_lane.lane) AS is_ordered, greatest(least(per_lane, due_lane.room), 0) AS max_events) lane
        LEFT JOIN LATERAL (SELECT * FROM {find_queue}(progress, due_lane.lane) WHERE NOT lane.is_ordered LIMIT 1) unordered ON true
        CROSS JOIN LATERAL (
            SELECT waiting.event, (waiting.event).sequence,
                   row_number() OVER (ORDER BY CASE WHEN takes_turns AND NOT lane.is_ordered THEN waiting.place END, (waiting.event).sequence) AS place_in_lane
            FROM (
                SELECT front.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) AS place
                FROM (
                    SELECT event FROM {events_in_lane}(progress, due_lane.lane, due_lane.first_queued) event WHERE lane.is_ordered
                    UNION ALL
                    SELECT event FROM {undelayed_in_lane}(progress, due_lane.lane, unordered.first_undelayed) event
                    LIMIT lane.max_events
                ) front
                UNION ALL
                SELECT retry.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) + CASE WHEN coin_flip THEN 1 ELSE -1 END
                FROM (
                    SELECT event FROM {delayed_in_lane}(progress, due_lane.lane, unordered.first_due) event
                    WHERE event.due <= request.now LIMIT lane.max_events
                ) retry
                UNION ALL
                SELECT lapsed, 0 FROM unnest(expired) lapsed WHERE lapsed.lane = due_lane.lane
            ) waiting
        ) candidate
        WHERE candidate.place_in_lane <= lane.max_events
        ORDER BY CASE WHEN takes_turns THEN candidate.place_in_lane END, CASE WHEN takes_turns THEN due_lane.turn END, candidate.sequence);
END $$;

CREATE OR REPLACE FUNCTION {settle_events}(
    of_group bigint, in_partition integer, test_time bigint, sequences bigint[], claims bigint[], afters bigint[],
    outcomes text[], delays bigint[], reasons text[], held_flags boolean[])
RETURNS TABLE (refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    only_acks   CONSTANT boolean := outcomes IS NULL;
    progress    {cursors};
    free        bigint[] := sequences; -- those whose leases no other transaction has locked
    free_claims bigint[] := claims;    -- with null for the others
    early       bigint[] := '{}';
    ended       {in_flight}[];
BEGIN
    IF NOT only_acks THEN
        progress := {lock_cursor}(of_group, in_partition, may_wait => true);
        PERFORM set_config('synchronous_commit', 'off', true);
        free := ARRAY(
            SELECT lease.sequence FROM {in_flight} lease
            WHERE lease.sequence = ANY (sequences) AND lease.group_id = of_group AND lease.partition = in_partition
            FOR UPDATE SKIP LOCKED);
    END IF;
    IF cardinality(free) < cardinality(sequences) THEN
        free_claims := ARRAY(
            SELECT CASE WHEN item.sequence IN (SELECT unnest(free)) THEN item.claim END FROM unnest(sequences, claims) AS item(sequence, claim));
    END IF;
    IF afters IS NOT NULL THEN
        early := {find_early}(of_group, in_partition, sequences, free_claims, afters, outcomes);
    END IF;
    WITH deleted AS (
        DELETE FROM {in_flight} lease
        WHERE lease.sequence = ANY (free) AND lease.group_id = of_group AND lease.partition = in_partition AND lease.sequence <> ALL (early)
          -- The claim must match. IS TRUE keeps this test from becoming a join, so that the DELETE walks the primary key in ascending order.
          AND ((lease.sequence, lease.claim) IN (SELECT * FROM unnest(sequences, claims))) IS TRUE
          -- An event that an operator has given up cannot be acknowledged.
          AND (NOT lease.is_given_up OR (lease.sequence, lease.claim) IN (
              SELECT settlement.sequence, settlement.claim FROM unnest(sequences, claims, outcomes) AS settlement(sequence, claim, outcome)
              WHERE settlement.outcome <> 'acknowledge'))
        RETURNING lease
    )
    SELECT array_agg(deleted.lease) INTO ended FROM deleted;
    IF NOT only_acks AND ended IS NOT NULL THEN
        PERFORM {return_events}(progress, {store_time}(test_time), ended, sequences, claims, outcomes, delays, reasons, held_flags);
    END IF;
    IF cardinality(ended) = cardinality(sequences) THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT refusal.refused, refusal.refused_claim,
           unnest(CASE WHEN refusal.problem = 'early' AND refusal.refused <> ALL (free) THEN ARRAY['locked', 'early'] ELSE ARRAY[refusal.problem] END)
    FROM {explain_refusals}(of_group, in_partition, sequences, claims, ended) refusal;
END $$;

CALL {set_search_path}($n${settle_events}$n$);

CREATE OR REPLACE FUNCTION {finish_erased}() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    test_time CONSTANT bigint := nullif(current_setting('rheo.test_time', true), '')::bigint;
    part      record;
    progress  {cursors};
BEGIN
    PERFORM set_config('rheo.is_erasing', 'on', true);
    FOR part IN
        SELECT g.id AS group_id, erased.partition, erased.sequences
        FROM (
            SELECT event.stream_id, event.partition, array_agg(event.sequence) AS sequences FROM changed event
            WHERE TG_OP = 'DELETE' OR event.payload IS NULL GROUP BY event.stream_id, event.partition
        ) erased
        CROSS JOIN LATERAL (SELECT g.id FROM {groups} g WHERE g.stream_id = erased.stream_id AND g.in_rows OFFSET 0) g
        ORDER BY erased.partition, g.id
    LOOP
        progress := {lock_cursor}(part.group_id, part.partition, may_wait => true);
        CONTINUE WHEN progress.group_id IS NULL; -- the group has no cursor any more
        DELETE FROM {in_flight} lease WHERE lease.sequence = ANY (part.sequences) AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
        IF progress.queued_count > 0 THEN
            PERFORM {save_cursor}({change_queued}(progress, {store_time}(test_time), removed => part.sequences, added => NULL));
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${finish_erased}$n$);

INSERT INTO {migrations} (version) VALUES (-30);
