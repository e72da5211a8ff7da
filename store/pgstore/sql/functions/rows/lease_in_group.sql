-- lease_in_group is the entry point of a fetch; pgstore.go defines the terms. It visits the partitions in
-- the given order, locks the cursor of each that has work, and adds up the results of lease_live or lease_in_partition.
-- Leases last for duration microseconds. After the commit, fetched_events returns the events.
--
--     has_group    the group exists
--     new_config   the group's settings, if their hash (new_hash) differs from config_hash; nothing is leased then
--     leased       the number of new leases
--     must_repeat  the fetch stopped before seeing everything that is due, so the consumer must fetch again at once
--     left_over    roughly how many events are left; 0 only if another fetch would find nothing
--     visited      the partitions that had work; last_sequences has the ends of their logs
--
-- The other results are fields of store.FetchReport. The SET clauses apply to every function that it calls.
--
-- Locks: an advisory lock, then cursors in any order. To avoid deadlocks, it waits only in the first partition.
CREATE OR REPLACE FUNCTION {lease_in_group}(
    of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint,
    OUT has_group boolean, OUT new_config text, OUT new_hash bigint,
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
    WHERE g.id = of_group AND g.name || '' IS NOT NULL;
    has_group := FOUND;
    new_hash := jsonb_hash_extended(settings, 0);
    IF NOT has_group OR new_hash IS DISTINCT FROM config_hash THEN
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

CALL {set_search_path}($n${lease_in_group}$n$);
