-- Every group keeps its progress in rows. This migration converts the groups that still use ledgers, with their leases,
-- retries and waiting events, and then removes all that served ledgers. Earlier releases can't use the result.
--
-- The conversion calls no older function that reads a table, because after a schema has been renamed, such a function
-- refers to the wrong tables until EnsureSchema repairs it.

-- These locks wait for handlers' transactions that have acknowledged an event, and keep out all later ones.
LOCK TABLE {groups};
LOCK TABLE {ledgers};
LOCK TABLE {acked};
LOCK TABLE {survivors};
LOCK TABLE {waiting};
LOCK TABLE {use_ledgers};

DROP TRIGGER IF EXISTS {=check_acked} ON {acked};
DROP TRIGGER IF EXISTS {=take_with_note} ON {acked};
DROP TRIGGER IF EXISTS {=reset_survivors} ON {ledgers};
DROP TRIGGER IF EXISTS {=guard_stand_in} ON {ledgers};
DROP TRIGGER IF EXISTS {=drop_cursor} ON {ledgers};
DROP TRIGGER IF EXISTS {=drop_queued} ON {groups};

-- ==== The conversion ====

-- The three decoders follow store/ledger/format.go. decode_string reads the string at pos, and adds a new one to strings.
CREATE FUNCTION {decode_string}(ledger bytea, INOUT pos integer, INOUT strings text[], OUT value text) LANGUAGE plpgsql AS $$
DECLARE
    place bigint;
    size  integer;
    bytes bytea;
BEGIN
    SELECT * INTO pos, place FROM {uvarint}(ledger, pos);
    IF place > cardinality(strings) THEN
        SELECT * INTO pos, size FROM {uvarint}(ledger, pos);
        bytes := substring(ledger FROM pos + 1 FOR size);
        pos := pos + size;
        BEGIN
            strings := strings || convert_from(bytes, 'UTF8');
        EXCEPTION WHEN untranslatable_character THEN -- the database has another encoding
            strings := strings || encode(bytes, 'escape');
        END;
    END IF;
    value := coalesce(strings[place], '');
END $$;

-- decode_header returns the numbers before the runs, which start at pos. set_id identifies the ledger's rows in waiting.
CREATE FUNCTION {decode_header}(ledger bytea, OUT cursor bigint, OUT missed bigint, OUT set_id bigint, OUT pos integer)
LANGUAGE plpgsql STRICT AS $$
DECLARE
    numbers bigint[];
    number  bigint;
BEGIN
    pos := 1;
    FOR i IN 1 .. CASE get_byte(ledger, 0) WHEN 4 THEN 10 WHEN 3 THEN 2 ELSE 1 END LOOP
        SELECT * INTO pos, number FROM {uvarint}(ledger, pos);
        numbers := numbers || number;
    END LOOP;
    cursor := numbers[1];
    missed := numbers[2];
    set_id := numbers[3];
END $$;

-- decode_runs returns each range of open events. until is a lease's expiry, or the due time if claim is null.
CREATE FUNCTION {decode_runs}(ledger bytea, pos integer)
RETURNS TABLE (first bigint, last bigint, attempt integer, strikes integer, is_alone boolean, reason text, until bigint, claim bigint, consumer text)
LANGUAGE plpgsql STRICT AS $$
DECLARE
    flag_leased  CONSTANT integer := 1;
    flag_gap     CONSTANT integer := 2;
    flag_long    CONSTANT integer := 4;
    flag_reason  CONSTANT integer := 8;
    flag_short   CONSTANT integer := 16; -- the run has the previous lease, or no due time
    flag_strikes CONSTANT integer := 32; -- since version 2
    version      CONSTANT integer := get_byte(ledger, 0);
    runs         bigint;
    head         bigint;
    number       bigint;
    strings      text[] := '{}';
    last_due     bigint := 0;
    lease        integer; -- an index into the next three arrays
    claims       bigint[] := '{}';
    expiries     bigint[] := '{}';
    consumers    text[] := '{}';
BEGIN
    last := 0;
    SELECT * INTO pos, runs FROM {uvarint}(ledger, pos);
    FOR run IN 1 .. runs LOOP
        SELECT * INTO pos, head FROM {uvarint}(ledger, pos);
        attempt := head >> CASE WHEN version = 1 THEN 5 ELSE 6 END;
        first := last + 1;
        IF head & flag_gap <> 0 THEN
            SELECT * INTO pos, number FROM {uvarint}(ledger, pos);
            first := first + number + 1;
        END IF;
        last := first;
        IF head & flag_long <> 0 THEN
            SELECT * INTO pos, number FROM {uvarint}(ledger, pos);
            last := first + number + 1;
        END IF;
        reason := '';
        IF head & flag_reason <> 0 THEN
            SELECT * INTO pos, strings, reason FROM {decode_string}(ledger, pos, strings);
        END IF;
        number := 0;
        IF version > 1 AND head & flag_strikes <> 0 THEN
            SELECT * INTO pos, number FROM {uvarint}(ledger, pos);
        END IF;
        strikes := number >> 1;
        is_alone := number & 1 = 1;

        IF head & flag_leased = 0 THEN
            claim := NULL;
            consumer := NULL;
            until := 0;
            IF head & flag_short = 0 THEN
                SELECT * INTO pos, number FROM {uvarint}(ledger, pos);
                last_due := last_due + {zigzag}(number);
                until := last_due;
            END IF;
            RETURN NEXT;
            CONTINUE;
        END IF;

        IF head & flag_short = 0 THEN
            SELECT * INTO pos, number FROM {uvarint}(ledger, pos);
            lease := cardinality(claims) + 1 - number; -- the number refers back, or is 0 before a new lease
            IF number = 0 THEN
                claims[lease] := (SELECT bit_or(get_byte(ledger, pos + i)::bigint << 8 * i) FROM generate_series(0, 7) AS i);
                SELECT * INTO pos, number FROM {uvarint}(ledger, pos + 8);
                expiries[lease] := coalesce(expiries[lease - 1], 0) + {zigzag}(number);
                SELECT * INTO pos, strings, consumer FROM {decode_string}(ledger, pos, strings);
                consumers[lease] := consumer;
            END IF;
        END IF;
        claim := claims[lease];
        until := expiries[lease];
        consumer := consumers[lease];
        RETURN NEXT;
    END LOOP;
END $$;

-- convert_ledger writes the rows of one group in one partition. It leaves out erased events, and leased events that a
-- committed transaction has acknowledged. The queues and the cursor get the values that change_queued would give them.
CREATE FUNCTION {convert_ledger}(of_stream bigint, in_key_order boolean, stored {ledgers}) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    given_up_strikes CONSTANT integer := 15;     -- see store/ledger/give_up.go, also for the inverted claim
    held_microsecond CONSTANT integer := 999983; -- see store/ledger/held.go
    woken_at         CONSTANT integer := 999979;
    long_ago         CONSTANT integer := 1;      -- the turn of a queue that is ready
    encoded          CONSTANT bytea := nullif(stored.ledger || '', ''); -- "||" reads a large value only once
    header           record;
BEGIN
    SELECT * INTO header FROM {decode_header}(encoded);
    WITH runs AS (
        SELECT r.first, r.last, r.attempt - (r.claim IS NOT NULL)::integer AS attempts, r.reason, r.until, r.is_alone, r.consumer,
               r.strikes = given_up_strikes AS is_given_up,
               CASE WHEN r.strikes = given_up_strikes THEN 0 ELSE r.strikes END AS strikes,
               CASE WHEN r.strikes = given_up_strikes THEN ~r.claim ELSE r.claim END AS claim
        FROM {decode_runs}(encoded, header.pos) r
        UNION ALL
        SELECT w.first, w.last, w.attempt, w.reason, w.due, false, NULL, false, 0, NULL FROM {waiting} w WHERE w.set_id = header.set_id
    ), open AS MATERIALIZED (
        SELECT n.sequence, {lane_of}(stored.group_id, stored.partition, coalesce(in_log.key, in_kept.key)) AS lane, r.*
        FROM runs r
        CROSS JOIN LATERAL generate_series(r.first, r.last) AS n(sequence)
        LEFT JOIN LATERAL (
            SELECT e.key, e.payload IS NULL AS is_erased FROM {events} e
            WHERE e.stream_id = of_stream AND e.partition = stored.partition AND e.sequence BETWEEN n.sequence AND n.sequence
            ORDER BY e.sequence LIMIT 1
        ) in_log ON true
        LEFT JOIN LATERAL (
            SELECT k.key FROM {kept} k
            WHERE in_log.key IS NULL AND k.stream_id = of_stream AND k.partition = stored.partition AND k.sequence = n.sequence LIMIT 1
        ) in_kept ON true
        WHERE in_log.is_erased IS NOT TRUE AND (r.claim IS NULL OR NOT EXISTS (
            SELECT FROM {acked} a
            WHERE a.group_id = stored.group_id AND a.partition = stored.partition AND a.sequence = n.sequence AND a.claim = r.claim))
    ), new_leases AS (
        INSERT INTO {in_flight} (group_id, partition, sequence, lane, claim, expires, run_end, attempts, strikes, is_alone, is_given_up, consumer, reason)
        SELECT stored.group_id, stored.partition, o.sequence, o.lane, o.claim, o.until, o.sequence, o.attempts, o.strikes, o.is_alone, o.is_given_up,
               o.consumer, o.reason
        FROM open o WHERE o.claim IS NOT NULL
        RETURNING expires
    ), new_queued AS (
        INSERT INTO {queued} (group_id, partition, sequence, lane, due, attempts, strikes, is_held, is_woken, is_given_up, reason)
        SELECT stored.group_id, stored.partition, o.sequence, o.lane, o.until, o.attempts, o.strikes,
               o.until = woken_at OR o.until % 1000000 = held_microsecond, o.until = woken_at, o.is_given_up, o.reason
        FROM open o WHERE o.claim IS NULL
        RETURNING sequence, lane, due, attempts
    ), new_queues AS (
        INSERT INTO {queues} (group_id, partition, lane, event_count, first_sequence, first_undelayed, first_due, waits_since, turn, is_delayed)
        SELECT stored.group_id, stored.partition, q.lane, q.event_count, q.lowest[1], q.first_undelayed, q.first_due, 0,
               greatest(head.due, long_ago), head.due > 0
        FROM (
            SELECT lane, count(*) AS event_count, min(ARRAY[sequence, due]) AS lowest,
                   min(sequence) FILTER (WHERE due = 0) AS first_undelayed, min(due) FILTER (WHERE due > 0) AS first_due
            FROM new_queued GROUP BY lane
        ) q
        CROSS JOIN LATERAL (
            SELECT CASE WHEN in_key_order AND q.lane >= 0 THEN q.lowest[2] WHEN q.first_undelayed IS NULL THEN q.first_due ELSE 0 END AS due
        ) head
        RETURNING turn, is_delayed
    )
    INSERT INTO {cursors} (
        group_id, partition, cursor, missed, has_key_order, queued_count, failed_count, put_off_count, first_queued,
        first_ready_turn, first_delayed_turn, expiry_floor, sweep_at)
    SELECT stored.group_id, stored.partition, coalesce(header.cursor, stored.cursor), coalesce(header.missed, 0), in_key_order, counts.*, turns.*, expiries.*
    FROM (SELECT count(*), count(*) FILTER (WHERE attempts > 0), count(*) FILTER (WHERE attempts = 0 AND due > 0), min(sequence) FROM new_queued) counts,
         (SELECT min(turn) FILTER (WHERE NOT is_delayed), min(turn) FILTER (WHERE is_delayed) FROM new_queues) turns,
         (SELECT min(expires), min(expires) FROM new_leases) expiries;
END $$;

DO $$
DECLARE
    part record;
BEGIN
    FOR part IN
        SELECT s.name AS stream, g.name, g.stream_id, (g.config ->> 'ordering' = 'key') IS TRUE AS in_key_order, l AS stored,
               substring(l.ledger FOR greatest(length(l.ledger) - 4, 0)) AS content
        FROM {groups} g JOIN {streams} s ON s.id = g.stream_id JOIN {ledgers} l ON l.group_id = g.id
        WHERE NOT g.in_rows AND g.name IS NOT NULL AND s.name IS NOT NULL
        FOR UPDATE OF l
    LOOP
        IF (part.stored).ledger NOT IN ('', part.content || {checksum}(part.content)) THEN
            RAISE data_exception USING
                MESSAGE = format('the ledger of group "%s" of stream "%s" is damaged in partition %s; restore it from a backup, '
                                 'or seek the group with the previous release', part.name, part.stream, (part.stored).partition);
        END IF;
        PERFORM {convert_ledger}(part.stream_id, part.in_key_order, part.stored);
    END LOOP;

    -- At REPEATABLE READ and SERIALIZABLE, the snapshot can be older than the locks. FOR UPDATE has noticed any changed
    -- ledger. A new constraint is checked against all committed rows, and so finds the groups and acknowledgements
    -- that the snapshot hides.
    UPDATE {groups} SET in_rows = true WHERE NOT in_rows;
    DELETE FROM {acked};
    ALTER TABLE {groups} ADD CHECK (in_rows);
    ALTER TABLE {acked} ADD CHECK (false);
EXCEPTION WHEN check_violation THEN
    RAISE serialization_failure USING MESSAGE = 'a process has changed a group during the migration; stop all processes, and run it again';
END $$;

-- ==== Functions and views that no longer consider ledgers ====

-- The table ledgers remains as the list of each group's partitions. count_for_view explains the token.
ALTER TABLE {ledgers} ADD token bigint NOT NULL DEFAULT uuid_hash_extended(gen_random_uuid(), 0);

-- The files in sql/functions say what the functions do.
-- lease_in_group and list_open replace lease_events and open_events.
CREATE OR REPLACE FUNCTION {commit_event}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint, after bigint)
RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    DELETE FROM {in_flight} lease
    WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition
      AND lease.claim = with_claim AND NOT lease.is_given_up;
    IF NOT FOUND OR (after <> 0 AND current_setting('transaction_isolation') <> 'serializable' AND {is_open}(of_group, in_partition, after)) THEN
        RAISE EXCEPTION 'the lease of event % in partition % was lost before the commit', with_sequence, in_partition
        USING ERRCODE = 'serialization_failure', CONSTRAINT = (parse_ident($n${=lease_held}$n$))[1],
              HINT = 'Return the error from the handler. The event is delivered again.';
    END IF;
END $$;

CALL {set_search_path}($n${commit_event}$n$);

CREATE OR REPLACE FUNCTION {count_for_view}(of_group bigint, in_partition integer, token bigint, config jsonb, now bigint)
RETURNS TABLE (
    cursor bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, waiting_for_time bigint,
    waiting_for_key bigint, estimated boolean)
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 1 SET enable_seqscan = off SET jit = off AS $$
DECLARE
    given_token ALIAS FOR token;
BEGIN
    IF EXISTS (SELECT FROM {ledgers} l WHERE l.group_id = of_group AND l.partition = in_partition AND l.token = given_token) THEN
        RETURN QUERY
        SELECT c.cursor, c.lowest, c.in_flight, c.retrying, c.behind, c.waiting_for_time, c.waiting_for_key, c.estimated
        FROM {count_open}(of_group, in_partition, config, now) c;
    END IF;
END $$;

CALL {set_search_path}($n${count_for_view}$n$);

CREATE OR REPLACE FUNCTION {explain_refusals}(of_group bigint, in_partition integer, sequences bigint[], claims bigint[], ended {in_flight}[])
RETURNS TABLE (refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql AS $$
BEGIN
    -- An interrupted call may have ended the leases, and no standby has that yet. A lock is the smallest write, and makes the commit wait for a standby;
    -- see TestRepeatedCallsWaitForTheStandby. A group that is being deleted has no name; "|| ''" keeps that test from using the index on names.
    PERFORM FROM {groups} g WHERE g.id = of_group AND g.name || '' IS NOT NULL FOR KEY SHARE SKIP LOCKED;
    IF NOT EXISTS (SELECT FROM {find_cursor}(of_group, in_partition)) THEN
        RETURN QUERY VALUES (0::bigint, 0::bigint, 'no cursor');
        RETURN;
    END IF;
    RETURN QUERY
    SELECT unsettled.sequence, unsettled.claim,
           CASE WHEN lease.claim IS DISTINCT FROM unsettled.claim THEN 'lost' WHEN lease.is_given_up THEN 'given up' ELSE 'early' END
    FROM (SELECT * FROM unnest(sequences, claims) EXCEPT SELECT settled.sequence, settled.claim FROM unnest(ended) settled) AS unsettled(sequence, claim)
    LEFT JOIN LATERAL {find_lease}(of_group, in_partition, unsettled.sequence) lease ON true;
END $$;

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
        CROSS JOIN LATERAL (SELECT g.id FROM {groups} g WHERE g.stream_id = erased.stream_id OFFSET 0) g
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

CREATE OR REPLACE FUNCTION {list_open}(of_group bigint, in_partition integer, after bigint, max_events bigint)
RETURNS TABLE (sequence bigint, attempts integer, reason text, consumer text, until bigint, is_given_up boolean)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT event.* FROM {find_cursor}(of_group, in_partition) progress CROSS JOIN LATERAL (
        SELECT lease.sequence, lease.attempts, lease.reason, lease.consumer, lease.expires, lease.is_given_up
        FROM {leases_in}(progress) lease WHERE lease.sequence + 0 > after
        UNION ALL
        (SELECT queued.sequence, queued.attempts, queued.reason, '', queued.due, queued.is_given_up
         FROM {queued} queued
         WHERE queued.group_id = of_group AND queued.partition = in_partition
           AND queued.sequence >= greatest(after + 1, progress.first_queued) AND progress.queued_count > 0
         ORDER BY queued.sequence LIMIT max_events)
    ) event
    ORDER BY event.sequence LIMIT max_events;
END $$;

CALL {set_search_path}($n${list_open}$n$);

CREATE OR REPLACE FUNCTION {lock_expired}(progress {cursors}, with_sequence bigint, now bigint) RETURNS SETOF {queued}
LANGUAGE plpgsql ROWS 1 AS $$
DECLARE
    strikes_if_alone CONSTANT integer := 4; -- its process handled nothing else, so this event is the likely cause
    locked           record;
BEGIN
    SELECT lease.lane, lease.attempts, lease.is_given_up, lease.reason,
           lease.strikes + CASE WHEN lease.is_alone AND renewal.is_alone IS NOT FALSE THEN strikes_if_alone ELSE 1 END AS strikes
    INTO locked
    FROM {in_flight} lease LEFT JOIN LATERAL {find_renewal}(progress, lease.sequence, lease.claim) renewal ON true
    WHERE lease.sequence = with_sequence AND lease.group_id = progress.group_id AND lease.partition = progress.partition
      AND coalesce(renewal.expires, lease.expires) <= now
    FOR UPDATE OF lease SKIP LOCKED;
    IF FOUND THEN
        RETURN NEXT {queued_row}(progress, with_sequence, locked.lane, attempts => locked.attempts, reason => locked.reason,
                                 is_given_up => locked.is_given_up, strikes => locked.strikes);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {move_events}(
    of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json,
    OUT types text[]
) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    mark      {moved};
    stored    record;
    staged    record;
    locations tid[];
    serials   bigint[];
    touched   integer[];
    is_cut    boolean;
    locked    tid[];
    highs     bigint[];
    indexed   bigint;
    added     record;
    missing   integer;
BEGIN
    IF waits THEN
        PERFORM pg_advisory_xact_lock($n${pending}$n$::regclass::integer, of_stream::integer);
    ELSIF NOT pg_try_advisory_xact_lock($n${pending}$n$::regclass::integer, of_stream::integer) THEN
        RETURN;
    END IF;
    SELECT m AS mark, m.xmin <> xid(m.writer) AS is_copied INTO stored
    FROM {moved} m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1;
    IF NOT stored.is_copied THEN
        mark := stored.mark;
    END IF;
    last_serial := 0;
    FOR staged IN -- most polls find nothing, and aggregates would cost more to prepare than the search
        SELECT w.ctid, w.partition, w.serial, w.type, pg_column_size(w.payload) + coalesce(pg_column_size(w.metadata), 0) AS bytes
        FROM {pending} w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT max_events
    LOOP
        locations := locations || staged.ctid;
        serials := serials || staged.serial;
        touched := touched || staged.partition;
        types := types || staged.type;
        last_serial := staged.serial;
        max_bytes := max_bytes - staged.bytes;
        EXIT WHEN max_bytes <= 0;
    END LOOP;
    newest_serial := last_serial;
    IF locations IS NULL THEN
        RETURN;
    END IF;
    is_cut := cardinality(locations) = max_events OR max_bytes <= 0;
    IF is_cut THEN
        SELECT w.serial INTO newest_serial FROM {pending} w WHERE w.stream_id = of_stream ORDER BY w.serial DESC LIMIT 1;
    END IF;
    IF stored.is_copied THEN
        DELETE FROM {moved} m WHERE m.stream_id = of_stream AND NOT is_cut;
    ELSIF last_serial >= coalesce(mark.candidate, 0) + 16 THEN
        PERFORM {raise_moved}(of_stream, mark, last_serial, cardinality(locations));
    END IF;
    -- An append locks the partitions in the same order. The next statement sees all that it has added.
    SELECT array_agg(p.partition), array_agg(p.location), array_agg(p.high), max(p.indexed_stream) INTO touched, locked, highs, indexed
    FROM (SELECT DISTINCT unnest(touched) AS partition ORDER BY 1) wanted
    CROSS JOIN LATERAL ( -- the same search as in find_partition
        SELECT p.partition, p.ctid AS location, p.high, p.indexed_stream FROM {partitions} p
        WHERE p.stream_id = of_stream AND p.partition BETWEEN wanted.partition AND wanted.partition ORDER BY p.partition DESC LIMIT 1
        FOR UPDATE
    ) p;
    IF highs IS NULL THEN -- the stream was deleted
        last_serial := 0;
        newest_serial := 0;
        RETURN;
    END IF;
    missing := cardinality(locations);
    FOR added IN
        WITH inserted AS (
            INSERT INTO {events} (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
            SELECT of_stream, highs[array_position(touched, f.partition)] + row_number() OVER (PARTITION BY f.partition ORDER BY f.serial),
                   f.ts, f.partition, f.id, f.key, f.type, f.metadata, f.payload, indexed
            FROM (SELECT DISTINCT ON (w.partition, w.id) w.* FROM {pending} w
                  WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND (w.serial IN (SELECT unnest(serials))) IS TRUE
                  ORDER BY w.partition, w.id, w.serial) f
            WHERE (SELECT e.id FROM {events} e
                   WHERE e.stream_id = of_stream AND e.partition = f.partition AND e.id BETWEEN f.id AND f.id ORDER BY e.id LIMIT 1) IS NULL
            RETURNING partition
        )
        SELECT i.partition, count(*) AS events FROM inserted i GROUP BY i.partition
    LOOP
        UPDATE {partitions} p SET high = p.high + added.events
        WHERE p.ctid = locked[array_position(touched, added.partition)] AND p.stream_id + 0 = of_stream AND p.partition + 0 = added.partition;
        missing := missing - added.events;
    END LOOP;
    IF missing > 0 THEN
        SELECT json_agg(json_build_object('partition', w.partition, 'id', w.id, 'type', w.type) ORDER BY w.serial) INTO dropped
        FROM {pending} w
        WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND (w.serial IN (SELECT unnest(serials))) IS TRUE
          AND {has_conflict}(of_stream, w.partition, w.id, w.key, w.type, w.payload);
    END IF;
    DELETE FROM {pending} w WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND (w.serial IN (SELECT unnest(serials))) IS TRUE;
END $$;

CALL {set_search_path}($n${move_events}$n$);

CREATE OR REPLACE FUNCTION {repair_events}(
    of_stream bigint, of_group bigint, in_partition integer, test_time bigint, action text, ranges int8multirange, keys text[],
    OUT changed bigint, OUT through bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    page_size CONSTANT integer := 1000;
    progress  {cursors} := {lock_for_repair}(of_group, in_partition);
    now       CONSTANT bigint := {store_time}(test_time);
    long_ago  CONSTANT bigint := 1;
    page      bigint[];
    selected  bigint[];
    reopened  {queued}[];
    repaired  record;
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN;
    END IF;
    page := {select_for_repair}(of_stream, progress, action, ranges, keys, page_size);
    through := page[page_size]; -- null unless the page is full
    selected := ARRAY(SELECT sequence FROM unnest(page) sequence WHERE ranges @> sequence); -- with keys, the page may have others, too
    CASE
    WHEN action = 'discard' THEN
        PERFORM {delete_dead_letters}(of_group, in_partition, selected);
        changed := cardinality(selected);
    WHEN action IN ('replay', 'redrive') THEN
        PERFORM {delete_dead_letters}(of_group, in_partition, selected);
        DELETE FROM {in_flight} lease WHERE lease.sequence = ANY (selected) AND lease.group_id = of_group AND lease.partition = in_partition;
        reopened := {queued_from_log}(of_stream, progress, selected);
        IF action = 'redrive' THEN
            -- Without a due time, the events would all come before new ones. They are queued as if that had happened long
            -- ago, so that a trial redrive doesn't wait for every retry that is already due.
            reopened := ARRAY(SELECT {queued_row}(progress, event.sequence, event.lane, due => long_ago) FROM unnest(reopened) event);
            progress := {change_queued}(progress, long_ago, removed => selected, added => reopened);
        ELSE
            progress := {change_queued}(progress, now, removed => selected, added => reopened);
        END IF;
        changed := cardinality(selected);
    ELSE
        repaired := {repair_queued}(progress, now, action, selected);
        progress := repaired.progress;
        changed := repaired.changed;
        IF action = 'give_up_in_flight' THEN -- only up to through, because the next step covers the others. A null sets no bound
            changed := changed + {give_up_leases}(progress, now, ranges * int8multirange(int8range(0, through, '[]')));
        END IF;
    END CASE;
    IF changed > 0 THEN
        PERFORM {save_cursor}(progress);
    END IF;
END $$;

CALL {set_search_path}($n${repair_events}$n$);

CREATE OR REPLACE FUNCTION {seek_cursor}(of_stream bigint, of_group bigint, in_partition integer, test_time bigint, after bigint) RETURNS boolean
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    before     CONSTANT {cursors} := {lock_for_repair}(of_group, in_partition);
    progress   {cursors}; -- the new row. Its times stay null: there is nothing to wait for
    still_open bigint[];
BEGIN
    IF before.group_id IS NULL THEN
        RETURN false;
    END IF;
    progress.group_id := of_group;
    progress.partition := in_partition;
    progress.has_key_order := before.has_key_order;
    progress.missed := 0;
    progress.queued_count := 0;
    progress.failed_count := 0;
    progress.put_off_count := 0;
    progress.cursor := greatest(after, (SELECT log.first_sequence - 1 FROM {find_partition}(of_stream, in_partition) log));

    still_open := ARRAY(SELECT event.sequence FROM {open_between}(before, after + 1, progress.cursor) event);
    PERFORM {clear_cursor}(before, with_queued => true);
    DELETE FROM {rejected} dead WHERE dead.group_id = of_group AND dead.partition = in_partition AND dead.sequence > progress.cursor;
    progress := {change_queued}(progress, {store_time}(test_time), removed => NULL, added => {queued_from_log}(of_stream, progress, still_open));
    PERFORM {save_cursor}(progress);
    RETURN true;
END $$;

CALL {set_search_path}($n${seek_cursor}$n$);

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
           CASE WHEN refusal.problem = 'early' AND refusal.refused <> ALL (free) THEN 'locked' ELSE refusal.problem END
    FROM {explain_refusals}(of_group, in_partition, sequences, claims, ended) refusal;
END $$;

CALL {set_search_path}($n${settle_events}$n$);

CREATE OR REPLACE FUNCTION {sweep_group}(of_group bigint, now bigint) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors};
BEGIN
    FOR progress IN SELECT * FROM {cursors} stored WHERE stored.group_id = of_group AND stored.sweep_at <= now FOR UPDATE SKIP LOCKED LOOP
        PERFORM set_config('synchronous_commit', 'off', true);
        PERFORM {save_cursor}({sweep_leases}(progress));
    END LOOP;
END $$;

CALL {set_search_path}($n${sweep_group}$n$);

CREATE TRIGGER {=drop_cursor} AFTER DELETE ON {ledgers} FOR EACH ROW EXECUTE FUNCTION {drop_cursor}();

CREATE OR REPLACE VIEW {leases} AS
SELECT s.name AS stream, g.name AS "group", c.partition, r.from_sequence, r.to_sequence,
       CASE WHEN r.claim IS NULL THEN 'retrying'
            WHEN {instant}(r.until) <= clock_timestamp() THEN 'expired'
            ELSE 'in flight' END AS state,
       r.attempts + (r.claim IS NOT NULL)::integer AS attempt, nullif(r.consumer, '') AS consumer, lpad(to_hex(r.claim), 16, '0') AS claim,
       CASE WHEN r.claim IS NOT NULL THEN {instant}(r.until) END AS expires_at,
       CASE WHEN r.claim IS NULL AND r.until > 0 THEN {instant}(r.until) END AS retry_at,
       nullif(r.reason, '') AS last_error
FROM {cursors} c
JOIN {groups} g ON g.id = c.group_id
JOIN {streams} s ON s.id = g.stream_id
CROSS JOIN LATERAL (
    SELECT min(o.sequence) AS from_sequence, max(o.sequence) AS to_sequence, o.claim, o.attempts, o.until, o.consumer, o.reason
    FROM (
        SELECT e.*, e.sequence - row_number() OVER (PARTITION BY e.claim, e.attempts, e.until, e.consumer, e.reason ORDER BY e.sequence) AS run
        FROM (
            SELECT f.sequence, f.attempts, f.reason, f.consumer, f.claim, coalesce((
                SELECT n.expires FROM {renewals} n
                WHERE n.group_id = f.group_id AND n.partition = f.partition AND n.sequence = f.sequence AND n.claim = f.claim
            ), f.expires) AS until
            FROM {in_flight} f
            WHERE f.group_id = c.group_id AND f.partition = c.partition AND f.expires >= 0 AND f.expires >= c.expiry_floor
            UNION ALL
            SELECT f.sequence, f.attempts, f.reason, f.consumer, f.claim, n.expires
            FROM {renewals} n
            JOIN LATERAL (
                SELECT * FROM {in_flight} f WHERE f.sequence = n.sequence AND f.group_id = n.group_id AND f.partition = n.partition LIMIT 1
            ) f ON f.claim = n.claim AND (f.expires >= c.expiry_floor) IS NOT TRUE
            WHERE n.group_id = c.group_id AND n.partition = c.partition AND n.expires >= 0 AND n.expires >= c.sweep_at
            UNION ALL
            SELECT q.sequence, q.attempts, q.reason, '', NULL, q.due FROM {queued} q
            WHERE c.queued_count > 0 AND q.group_id = c.group_id AND q.partition = c.partition AND q.sequence >= c.first_queued
        ) e
    ) o
    GROUP BY o.claim, o.attempts, o.until, o.consumer, o.reason, o.run
) r;

CREATE OR REPLACE VIEW {lag} AS
-- The groups whose handlers are nearly all busy, as in isSaturated of group_counts.go. Heartbeats are the limit records
-- of group 0, with the time of the save as their version. internal/heartbeat/record.go has their format.
WITH saturated AS MATERIALIZED (
    SELECT listed.digest[1] AS digest
    FROM {limits} b
    CROSS JOIN LATERAL (SELECT replace(b.value, E'\\u0000', E'\\u0020')::jsonb AS record OFFSET 0) h -- jsonb rejects NUL
    CROSS JOIN LATERAL unnest(ARRAY(SELECT jsonb_path_query(h.record, '$.groups[*] ? (@.concurrency > 0)'))) entry
    CROSS JOIN LATERAL regexp_matches(entry ->> 'digests', repeat('.', 8), 'g') listed(digest)
    WHERE b.group_id = 0 AND b.version > {store_time}(NULL) - 45000000 AND (h.record ->> 'uptime')::bigint >= 10000
      AND coalesce((h.record #>> ARRAY['activity', listed.digest[1], 'n', '4'])::bigint, 0) < 3 -- FailedInRow
    GROUP BY listed.digest[1]
    HAVING sum((h.record #>> ARRAY['activity', listed.digest[1], 'd', '5'])::bigint) -- BusyPerSecond
           >= 850000 * sum((entry ->> 'concurrency')::bigint)
)
SELECT s.name AS stream, g.name AS "group", l.partition, f.frontier, p.high AS last,
       greatest(p.high - f.frontier, 0) + coalesce(w.events, 0) AS lag,
       n.not_reached + r.in_flight + r.retrying AS unfinished,
       r.in_flight, r.retrying, coalesce(e.ts, k.ts, w.oldest) AS oldest_unfinished,
       n.not_reached, n.undelayed - r.waiting_for_key AS ready, r.waiting_for_time, r.waiting_for_key, r.estimated,
       -- The first partitions get what the rate and MaxConcurrent leave. A missing limit is NULL, which least ignores.
       greatest(least(a.free, least(nullif(ceil(c.rate), 0), c.max_concurrent - sum(r.in_flight) OVER whole_group)
                              - (sum(a.free) OVER so_far - a.free)), 0)::bigint AS claimable
FROM {ledgers} l
JOIN {groups} g ON g.id = l.group_id
JOIN {streams} s ON s.id = g.stream_id
JOIN {partitions} p ON p.stream_id = g.stream_id AND p.partition = l.partition
CROSS JOIN (SELECT {store_time}(NULL) AS now) t
CROSS JOIN LATERAL (
    SELECT g.config ->> 'ordering' AS ordering,
           coalesce((g.config ->> 'max_per_key')::integer > 0, false) AS has_max_per_key,
           (g.config ->> 'max_concurrent')::integer AS max_concurrent,
           coalesce((g.config -> 'rate' ->> 'events')::numeric * 1e9 / nullif((g.config -> 'rate' ->> 'per')::numeric, 0), 0) AS rate
) c
CROSS JOIN LATERAL {count_for_view}(l.group_id, l.partition, l.token, g.config, t.now) r
CROSS JOIN LATERAL (SELECT coalesce(r.lowest - 1, greatest(r.cursor, p.first - 1)) AS frontier) f
LEFT JOIN {events} e ON e.stream_id = g.stream_id AND e.partition = l.partition AND e.sequence = f.frontier + 1
LEFT JOIN {kept} k ON k.stream_id = g.stream_id AND k.partition = l.partition AND k.sequence = f.frontier + 1
LEFT JOIN (
    SELECT w.stream_id, w.partition, count(*) AS events, min(w.ts) AS oldest FROM {pending} w GROUP BY w.stream_id, w.partition
) w ON w.stream_id = g.stream_id AND w.partition = l.partition
CROSS JOIN LATERAL (
    SELECT greatest(p.high - greatest(r.cursor, p.first - 1), 0) + coalesce(w.events, 0) AS not_reached,
           r.retrying - r.waiting_for_time AS undelayed
) n
CROSS JOIN LATERAL (
    SELECT CASE WHEN (g.config ->> 'paused_until')::bigint > t.now THEN 0
                WHEN (SELECT (b.value::jsonb ->> 'throttled_until')::bigint FROM {limits} b WHERE b.group_id = g.id AND b.id = 0) > t.now THEN 0
                WHEN c.ordering = 'partition' AND r.in_flight + r.waiting_for_time + r.waiting_for_key > 0 THEN 0
                WHEN r.waiting_for_key > 0 AND (c.ordering = 'key' OR c.has_max_per_key)
                     AND left(encode(sha256(convert_to(s.name, 'UTF8') || decode('00', 'hex') || convert_to(g.name, 'UTF8')), 'base64'), 8)
                         IN (SELECT digest FROM saturated) THEN n.not_reached + n.undelayed
                ELSE n.not_reached + n.undelayed - r.waiting_for_key
           END AS free
) a
WINDOW whole_group AS (PARTITION BY s.name, g.name), so_far AS (PARTITION BY s.name, g.name ORDER BY l.partition);

-- ==== What served ledgers, or processes of earlier releases ====

DROP FUNCTION {convert_ledger}, {decode_runs}, {decode_header}, {decode_string};

DROP FUNCTION IF EXISTS
    {ack_events}, {ack_event}, {add_cursors}, {add_leases}, {await_other_fetches}, {change_waiting}, {check_acked},
    {checksum}, {choose_queued}, {count_gone}, {count_ledger}, {count_left}, {cover_trim}, {drop_queued}, {end_expired},
    {expired_leases}, {fetch_events}, {fetch_partition}, {find_conflict}, {freeze_rows}, {guard_stand_in}, {has_lease},
    {has_survivor}, {is_early}, {is_untaken}, {lease_events}, {lease_new}, {lease_next}, {lease_queued}, {ledger_runs},
    {ledger_string}, {lowest_open}, {may_have_note}, {merge_ledger}, {move_pending}, {new_fetch_state}, {next_due},
    {note_in_snapshot}, {open_events}, {queue_front}, {queue_runs}, {read_new}, {refresh_queues}, {refresh_stand_in},
    {reset_survivors}, {sequence_pending}, {split_ledger}, {start_rows}, {stop_rows}, {take_new}, {take_with_note},
    {to_uvarint}, {uvarint}, {waiting_from_rank}, {waiting_heads}, {waiting_in_lanes}, {waiting_rows}, {write_stand_in},
    {zigzag};

DROP TYPE {fetch_state};

DROP TABLE {acked};
DROP TABLE {survivors};
DROP TABLE {waiting};
DROP TABLE {use_ledgers};

-- Without these columns, a process of an earlier release can neither fetch nor trim, even if it never checks the version.
ALTER TABLE {groups} DROP COLUMN in_rows;
ALTER TABLE {ledgers}
    DROP COLUMN version, DROP COLUMN cursor, DROP COLUMN frontier, DROP COLUMN due, DROP COLUMN held, DROP COLUMN ledger,
    DROP COLUMN taken, DROP COLUMN leases, DROP COLUMN tail, DROP COLUMN stand_in,
    RESET (fillfactor, autovacuum_vacuum_scale_factor, autovacuum_vacuum_threshold, autovacuum_vacuum_cost_delay);
