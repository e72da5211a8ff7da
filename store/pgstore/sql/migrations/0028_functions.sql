-- New and changed functions. Their files in sql/functions say what they do.

CREATE OR REPLACE FUNCTION {add_cursors}(of_group bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO {cursors} (group_id, partition, cursor, has_key_order)
    SELECT ledger.group_id, ledger.partition, ledger.cursor, (SELECT g.config ->> 'ordering' = 'key' FROM {groups} g WHERE g.id = of_group) IS TRUE
    FROM {ledgers} ledger WHERE ledger.group_id = of_group
    ON CONFLICT DO NOTHING;
END $$;

CALL {set_search_path}($n${add_cursors}$n$);

CREATE OR REPLACE FUNCTION {count_open}(of_group bigint, in_partition integer, config jsonb, now bigint)
RETURNS TABLE (
    cursor bigint, missed bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, put_off bigint,
    ready bigint, waiting_for_time bigint, waiting_for_key bigint, estimated boolean)
LANGUAGE plpgsql STABLE ROWS 1
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress     {cursors};
    expired      bigint;
    ready_queued bigint := 0;
BEGIN
    SELECT * INTO progress FROM {find_cursor}(of_group, in_partition);
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT least(min(lease.sequence), progress.first_queued), count(*) FILTER (WHERE lease.expires > now), count(*) FILTER (WHERE lease.expires <= now)
    INTO lowest, in_flight, expired FROM {leases_in}(progress) lease;
    waiting_for_time := 0;
    estimated := false;
    IF progress.queued_count > 0 THEN
        SELECT * INTO ready_queued, waiting_for_time, estimated FROM {count_queued}(progress, now, (config ->> 'max_per_key')::integer);
        IF config ->> 'ordering' = 'partition' THEN -- all wait for the first, unless that can be leased
            SELECT CASE WHEN in_flight = 0 AND head.due <= now THEN ready_queued ELSE 0 END INTO ready_queued FROM {queued} head
            WHERE head.group_id = of_group AND head.partition = in_partition AND head.sequence = progress.first_queued;
        END IF;
    END IF;
    cursor := progress.cursor;
    missed := progress.missed;
    retrying := progress.queued_count + expired;
    behind := progress.queued_count - progress.failed_count - progress.put_off_count;
    put_off := progress.put_off_count;
    ready := ready_queued + expired;
    waiting_for_key := progress.queued_count - ready_queued - waiting_for_time;
    RETURN NEXT;
END $$;

CALL {set_search_path}($n${count_open}$n$);

CREATE OR REPLACE FUNCTION {count_for_view}(of_group bigint, in_partition integer, token bigint, config jsonb, now bigint)
RETURNS TABLE (
    cursor bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, waiting_for_time bigint,
    waiting_for_key bigint, estimated boolean)
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 1 SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF EXISTS (SELECT FROM {ledgers} l WHERE l.group_id = of_group AND l.partition = in_partition AND l.version = token) THEN
        RETURN QUERY
        SELECT c.cursor, c.lowest, c.in_flight, c.retrying, c.behind, c.waiting_for_time, c.waiting_for_key, c.estimated
        FROM {count_open}(of_group, in_partition, config, now) c;
    END IF;
END $$;

CALL {set_search_path}($n${count_for_view}$n$);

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

CREATE OR REPLACE FUNCTION {open_events}(of_group bigint, in_partition integer, after bigint, max_events bigint)
RETURNS TABLE (
    sequence bigint, attempts integer, reason text, consumer text, claim bigint, until bigint, is_given_up boolean, strikes integer, is_held boolean)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT event.* FROM {find_cursor}(of_group, in_partition) progress CROSS JOIN LATERAL (
        SELECT lease.sequence, lease.attempts, lease.reason, lease.consumer, lease.claim, lease.expires, lease.is_given_up, lease.strikes, false
        FROM {leases_in}(progress) lease WHERE lease.sequence + 0 > after
        UNION ALL
        (SELECT queued.sequence, queued.attempts, queued.reason, '', NULL, queued.due, queued.is_given_up, queued.strikes,
                queued.is_held AND NOT queued.is_woken
         FROM {queued} queued
         WHERE queued.group_id = of_group AND queued.partition = in_partition
           AND queued.sequence >= greatest(after + 1, progress.first_queued) AND progress.queued_count > 0
         ORDER BY queued.sequence LIMIT max_events)
    ) event
    ORDER BY event.sequence LIMIT max_events;
END $$;

CALL {set_search_path}($n${open_events}$n$);

CREATE OR REPLACE FUNCTION {queue_runs}(of_stream bigint, of_group bigint, in_partition integer, test_time bigint, missed bigint, runs jsonb)
RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors} := {lock_cursor}(of_group, in_partition, may_wait => true);
    events   {queued}[];
BEGIN
    events := ARRAY(
        SELECT {queued_row}(progress, event.sequence, event.lane, due => run.due, attempts => run.attempts, strikes => run.strikes,
                            is_held => run.is_held, is_given_up => run.is_given_up, reason => run.reason)
        FROM jsonb_to_recordset(runs) AS run(
            first bigint, last bigint, due bigint, attempts integer, strikes integer, is_held boolean, is_given_up boolean, reason text)
        CROSS JOIN LATERAL unnest({queued_from_log}(of_stream, progress, ARRAY(SELECT generate_series(run.first, run.last)))) event);
    progress.missed := missed;
    progress := {change_queued}(progress, {store_time}(test_time), removed => NULL, added => events);
    PERFORM {save_cursor}(progress);
    PERFORM {write_stand_in}(progress, progress.first_queued) FROM {groups} g WHERE g.id = of_group AND g.in_rows;
END $$;

CALL {set_search_path}($n${queue_runs}$n$);

CREATE OR REPLACE FUNCTION {start_rows}(of_group bigint) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors};
BEGIN
    UPDATE {groups} g SET in_rows = true WHERE g.id = of_group;
    PERFORM {add_cursors}(of_group);
    FOR progress IN SELECT * FROM {cursors} stored WHERE stored.group_id = of_group LOOP
        PERFORM {write_stand_in}(progress, lowest_open => progress.first_queued);
    END LOOP;
END $$;

CALL {set_search_path}($n${start_rows}$n$);

INSERT INTO {migrations} (version) VALUES (-28);
