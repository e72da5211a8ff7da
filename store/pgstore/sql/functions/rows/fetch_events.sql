-- fetch_events is the entry point of a fetch. It visits the partitions in the given order. In each it locks the cursor, and lets fetch_partition lease
-- events until it has as many as the request asks for. The cursor is the group's row in cursors (progress in the code); its column cursor is the highest
-- sequence that the group has reached. Reached events that must wait are "queued". A sweep ends expired leases. Leases last for duration microseconds.
--
-- It returns only a report; after the commit, fetched_events returns the events. rows_fetch.go reads the results by position:
--
--     now             null if the group is gone, or keeps its progress in the older format, ledgers
--     config          the group's settings, if their hash (new_hash) is not config_hash. The caller's filter may be outdated then, so nothing is leased
--     has_staged      appended events still wait to be moved into the log
--     skipped         events passed without a delivery. The log has lost the missed ones among them, and the deleted ones not through retention
--     key_waits       an event waits for another with the same key
--     suspect_due     it has found a possible poison message. Other fetches leave that for suspect_delay, but one with for_suspect gets it at once
--     dead            the events that it has made dead letters
--     left_over       about how many events are left for other fetches; see count_left
--     visited         the partitions that it has looked at, and in last_sequences the ends of their logs
--
-- If it has reached new events and left none, it sends notification on the channel. That tells other processes that they need not fetch now.
--
-- The SET clauses, which also hold for all that it calls, force index scans: these tables are tiny and then huge, so their statistics mislead.
--
-- Locks: cursors, in any order. So it may wait only in the first partition, or two fetches could deadlock.
-- sql/migrations/0024_rows.sql defines the tables and types. A change of the code needs a new migration; see functions.go.
CREATE OR REPLACE FUNCTION {fetch_events}(
    of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint, channel text, notification text,
    OUT now bigint, OUT config text, OUT new_hash bigint, OUT has_staged boolean, OUT skipped bigint, OUT missed bigint, OUT deleted bigint,
    OUT key_waits boolean, OUT suspect_due boolean, OUT dead text, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[])
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    request         {fetch_request} := jsonb_populate_record(NULL::{fetch_request}, request_json);
    test_time       CONSTANT bigint := request.now; -- null except in tests
    state           {fetch_state};
    settings        jsonb;
    reports         CONSTANT text[] := ARRAY['holds', 'announced']; -- consumers write these into the settings often
    due_by          bigint;
    work            record;
    before          {cursors};
    may_wait        boolean;
    has_waited      boolean := false;
    has_reached_new boolean := false;
BEGIN
    skipped := 0;
    missed := 0;
    deleted := 0;
    left_over := 0;
    key_waits := false;
    suspect_due := false;
    IF current_setting('transaction_read_only') = 'on' THEN -- fail on a former primary, where nothing would ever be due
        PERFORM FROM {cursors} WHERE false FOR UPDATE;
    END IF;

    -- A group that is being deleted has no name. "|| ''" keeps that test from using the index on names.
    SELECT g.config, g.stream_id, {has_pending}(g.stream_id) INTO settings, request.stream_id, has_staged FROM {groups} g
    WHERE g.id = of_group AND g.name || '' IS NOT NULL AND g.in_rows;
    IF NOT FOUND THEN
        has_staged := false;
        RETURN;
    END IF;
    now := {store_time}(test_time);
    new_hash := jsonb_hash_extended(settings, 0);
    IF new_hash IS DISTINCT FROM config_hash THEN
        config := settings;
        RETURN;
    END IF;
    IF (settings ->> 'paused_until')::bigint > now THEN
        RETURN;
    END IF;

    request.now := now;
    due_by := now + CASE WHEN request.for_suspect THEN {suspect_delay}() ELSE 0 END;
    state := {new_fetch_state}(request.max_events);
    FOR work IN
        SELECT listed.progress, (listed.progress).partition, listed.last_sequence
        FROM {cursors_with_work}(request.stream_id, of_group, request.ordering, partitions, now, due_by) listed
    LOOP
        visited := visited || work.partition;
        last_sequences := last_sequences || work.last_sequence;
        IF state.remaining = 0 AND request.max_events > 0 THEN -- it is full. A fetch of no events goes on, to queue events for rate limits
            left_over := left_over + greatest(work.last_sequence - (work.progress).cursor, 1);
            EXIT;
        END IF;
        IF {waits_for_keys}(work.progress, work.last_sequence, request) THEN
            state.key_waits := true;
            CONTINUE;
        END IF;
        state.progress := work.progress;
        state.last_sequence := work.last_sequence;

        may_wait := NOT has_waited;
        IF may_wait THEN -- wait, and then ask again, because other fetches may have taken the work meanwhile
            has_waited := true;
            state := {await_other_fetches}(state, request.stream_id);
            request.now := {store_time}(test_time); -- the others have given turns by a later time
            due_by := greatest(due_by, request.now);
            CONTINUE WHEN NOT {has_events}(state.progress, state.last_sequence, request.ordering, due_by) AND NOT {needs_sweep}(state.progress, now);
            IF state.progress IS DISTINCT FROM work.progress AND {waits_for_keys}(state.progress, state.last_sequence, request) THEN
                state.key_waits := true;
                CONTINUE;
            END IF;
        END IF;
        state.progress := {lock_cursor}(of_group, work.partition, may_wait);
        IF (state.progress).group_id IS NULL THEN -- somebody else has the lock, and may leave events
            IF state.remaining = request.max_events THEN
                state.skipped := state.skipped + 1; -- nothing is leased yet, so the consumer must fetch again at once
            END IF;
            left_over := left_over + 1;
            CONTINUE;
        END IF;

        IF request.expires IS NULL THEN -- the leases begin only with the first lock, so that the wait for it does not shorten them
            request.now := {store_time}(test_time);
            request.expires := request.now + duration;
            PERFORM set_config('synchronous_commit', 'off', true); -- a lost lease costs only another delivery
        END IF;
        before := state.progress;
        state := {fetch_partition}(state, request);
        left_over := left_over + {count_left}(state, request, before.queued_count);
        has_reached_new := has_reached_new OR (state.progress).cursor > before.cursor;
    END LOOP;

    -- Each statement above has had a newer snapshot than the check of the settings. It may have seen an event that was
    -- appended after a change of the filter, and must not pass that by the old one. The caller repeats the call.
    IF request.expires IS NOT NULL AND NOT EXISTS (
        SELECT FROM {groups} g WHERE g.id = of_group AND g.config - reports = settings - reports
    ) THEN
        RAISE 'the settings of the group have changed during the fetch' USING ERRCODE = 'serialization_failure';
    END IF;

    skipped := state.skipped;
    missed := state.missed;
    deleted := state.deleted;
    key_waits := state.key_waits;
    suspect_due := state.suspect_due;
    IF state.dead IS NOT NULL THEN
        dead := {describe_dead}(state.dead);
    END IF;
    IF state.key_waits AND state.remaining = request.max_events THEN
        RETURN; -- it has only queued events behind busy keys. The process that has these keys must still fetch
    END IF;
    IF has_reached_new AND left_over = 0 AND notification <> '' THEN
        PERFORM pg_notify(channel, notification);
    END IF;
END $$;

CALL {set_search_path}($n${fetch_events}$n$);
