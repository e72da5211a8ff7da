SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE TYPE public.rheo_due_lane AS (
	lane bigint,
	first_queued bigint,
	turn bigint,
	room bigint
);
CREATE TYPE public.rheo_fetch_request AS (
	stream_id bigint,
	claim bigint,
	consumer text,
	now bigint,
	expires bigint,
	max_events integer,
	for_suspect boolean,
	is_open_first boolean,
	ordering text,
	max_per_key bigint,
	max_attempts bigint,
	types text[],
	conditions jsonb,
	turn_new bigint,
	turn_per_key bigint,
	closed jsonb
);
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.rheo_cursors (
    group_id bigint NOT NULL,
    cursor bigint NOT NULL,
    missed bigint DEFAULT 0 NOT NULL,
    queued_count bigint DEFAULT 0 NOT NULL,
    failed_count bigint DEFAULT 0 NOT NULL,
    put_off_count bigint DEFAULT 0 NOT NULL,
    first_queued bigint,
    first_ready_turn bigint,
    first_delayed_turn bigint,
    expiry_floor bigint,
    sweep_at bigint,
    reorder_from bigint,
    partition integer NOT NULL,
    has_key_order boolean NOT NULL
)
WITH (fillfactor='30', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0', vacuum_truncate='false');
CREATE TABLE public.rheo_queued (
    group_id bigint NOT NULL,
    sequence bigint NOT NULL,
    lane bigint NOT NULL,
    due bigint NOT NULL,
    partition integer NOT NULL,
    attempts integer NOT NULL,
    strikes integer NOT NULL,
    is_held boolean NOT NULL,
    is_woken boolean NOT NULL,
    is_given_up boolean NOT NULL,
    reason text NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='500', vacuum_truncate='false');
CREATE TYPE public.rheo_fetch_state AS (
	progress public.rheo_cursors,
	last_sequence bigint,
	expired public.rheo_queued[],
	expired_sequences int8multirange,
	is_cut_short boolean,
	remaining integer,
	skipped bigint,
	missed bigint,
	deleted bigint,
	key_waits boolean,
	suspect_due boolean,
	dead public.rheo_queued[]
);
CREATE TYPE public.rheo_queue_change AS (
	lane bigint,
	first_sequence bigint,
	count_change bigint,
	waits_since bigint
);
CREATE FUNCTION public.rheo_ack_event(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS bytea
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    result bytea;
BEGIN
    IF current_setting('session_replication_role') = 'replica' THEN -- the trigger check_acked must fire for the note
        SET LOCAL session_replication_role = origin;
        result := "rheo_ack_event"(of_group, in_partition, with_sequence, with_claim);
        SET LOCAL session_replication_role = replica;
        RETURN result;
    END IF;
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        PERFORM WHERE "rheo_note_in_snapshot"(
            of_group, jsonb_build_array(jsonb_build_object('partition', in_partition, 'sequence', with_sequence, 'claim', with_claim)));
    ELSE
        INSERT INTO "rheo_acked" (group_id, partition, sequence, claim, taken)
        SELECT of_group, in_partition, with_sequence, with_claim, l.taken FROM "rheo_ledgers" l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1
        ON CONFLICT DO NOTHING;
    END IF;
    IF FOUND THEN
        SELECT int8send(l.cursor) || l.ledger INTO result FROM "rheo_ledgers" l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    END IF;
    RETURN result;
END $$;
CREATE FUNCTION public.rheo_ack_events(of_stream text, of_group text, events jsonb) RETURNS json
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    of_id    bigint;
    wanted   integer[] := ARRAY(SELECT DISTINCT e.partition FROM jsonb_to_recordset(events) AS e(partition integer));
    repeated json;
    result   json;
BEGIN
    IF current_setting('session_replication_role') = 'replica' THEN -- the trigger check_acked must fire for the note
        SET LOCAL session_replication_role = origin;
        result := "rheo_ack_events"(of_stream, of_group, events);
        SET LOCAL session_replication_role = replica;
        RETURN result;
    END IF;
    SELECT g.id INTO of_id FROM "rheo_streams" s JOIN "rheo_groups" g ON g.stream_id = s.id WHERE s.name = of_stream AND g.name = of_group;
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        IF NOT "rheo_note_in_snapshot"(of_id, events) THEN
            repeated := events; -- so the caller finds that their leases have ended
        END IF;
    ELSE
        WITH added AS (
            INSERT INTO "rheo_acked" (group_id, partition, sequence, claim, taken)
            SELECT l.group_id, l.partition, e.sequence, e.claim, l.taken
            FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
            JOIN "rheo_ledgers" l ON l.group_id = of_id AND l.partition = e.partition
            ORDER BY e.partition, e.sequence
            ON CONFLICT DO NOTHING -- waits for a transaction that has noted the same event
            RETURNING partition, sequence, claim
        )
        SELECT json_agg(e) INTO repeated
        FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
        WHERE (e.partition, e.sequence, e.claim) NOT IN (SELECT a.partition, a.sequence, a.claim FROM added a);
    END IF;
    RETURN json_build_object('repeated', repeated, 'ledgers', (
        SELECT json_agg(json_build_object('partition', l.partition, 'cursor', l.cursor, 'ledger', encode(l.ledger, 'base64')))
        FROM "rheo_ledgers" l WHERE l.group_id = of_id AND l.partition = ANY (wanted)));
END $$;
CREATE FUNCTION public.rheo_add_cursors(of_group bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    INSERT INTO "rheo_cursors" (group_id, partition, cursor, has_key_order)
    SELECT ledger.group_id, ledger.partition, ledger.cursor, (SELECT g.config ->> 'ordering' = 'key' FROM "rheo_groups" g WHERE g.id = of_group) IS TRUE
    FROM "rheo_ledgers" ledger WHERE ledger.group_id = of_group
    ON CONFLICT DO NOTHING;
END $$;
CREATE FUNCTION public.rheo_add_dead_letters(now bigint, dead public.rheo_queued[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF cardinality(dead) > 0 THEN
        INSERT INTO "rheo_rejected" (group_id, partition, sequence, attempts, reason, rejected_at)
        SELECT event.group_id, event.partition, event.sequence, event.attempts, event.reason, "rheo_instant"(now) FROM unnest(dead) event
        ON CONFLICT (group_id, partition, sequence) DO UPDATE
        SET attempts = excluded.attempts, reason = excluded.reason, rejected_at = excluded.rejected_at;
    END IF;
END $$;
CREATE FUNCTION public.rheo_add_expired_lanes(lanes public.rheo_due_lane[], progress public.rheo_cursors, request public.rheo_fetch_request, expired public.rheo_queued[], expired_sequences int8multirange, max_lanes integer) RETURNS public.rheo_due_lane[]
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    earliest_turn CONSTANT bigint := 0;
BEGIN
    RETURN ARRAY(
        SELECT ROW(listed.lane, min(listed.first_queued), min(listed.turn), min(listed.room))::"rheo_due_lane"
        FROM (
            SELECT * FROM unnest(lanes)
            UNION ALL
            (SELECT oldest.lane, (SELECT queue.first_sequence FROM "rheo_find_queue"(progress, oldest.lane) queue), earliest_turn, allowed.room
             FROM (SELECT event.lane FROM unnest(expired) event GROUP BY event.lane ORDER BY min(event.sequence)) oldest
             CROSS JOIN LATERAL "rheo_lane_room"(progress, request, oldest.lane, expired_sequences) allowed
             WHERE allowed.room > 0 LIMIT max_lanes)
        ) listed
        GROUP BY listed.lane);
END $$;
CREATE FUNCTION public.rheo_add_leases(INOUT ledger bytea, INOUT tail jsonb, leases jsonb) RETURNS record
    LANGUAGE plpgsql IMMUTABLE STRICT
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    format      CONSTANT integer := get_byte(ledger, 0);
    runs_size   CONSTANT integer := tail ->> 'bytes';
    runs        bytea := substring(ledger FROM length(ledger) - 3 - runs_size FOR runs_size);
    run_count   CONSTANT bigint := (tail ->> 'runs')::bigint + jsonb_array_length(leases);
    last_end    bigint := tail ->> 'end';
    last_expiry bigint := tail ->> 'expires';
    strings     integer[] := coalesce(translate(tail ->> 'strings', '[]', '{}'), '{}');
    lease       jsonb;
    gap         bigint;
    events      bigint;
    delta       bigint;
    consumer    bytea;
    place       integer;
BEGIN
    FOR i IN 0 .. jsonb_array_length(leases) - 1 LOOP
        lease := leases -> i;
        gap := (lease ->> 'from')::bigint - last_end - 1;
        last_end := lease ->> 'to';
        events := last_end - (lease ->> 'from')::bigint + 1;
        delta := (lease ->> 'expires')::bigint - last_expiry;
        last_expiry := lease ->> 'expires';
        runs := runs || "rheo_to_uvarint"(
            CASE WHEN format = 1 THEN 32 ELSE 64 END -- attempt 1
            + 1                                      -- flagLeased
            + CASE WHEN gap > 0 THEN 2 ELSE 0 END    -- flagGap
            + CASE WHEN events > 1 THEN 4 ELSE 0 END -- flagLong
        );
        IF gap > 0 THEN
            runs := runs || "rheo_to_uvarint"(gap - 1);
        END IF;
        IF events > 1 THEN
            runs := runs || "rheo_to_uvarint"(events - 2);
        END IF;
        runs := runs || decode('00' || (lease ->> 'claim'), 'hex') || "rheo_to_uvarint"((delta << 1) # (delta >> 63));
        consumer := decode(lease ->> 'consumer', 'hex');
        IF length(consumer) = 0 THEN
            runs := runs || "rheo_to_uvarint"(0);
            CONTINUE;
        END IF;
        consumer := "rheo_to_uvarint"(length(consumer)) || consumer;
        place := 1;
        WHILE place <= cardinality(strings) AND substring(runs FROM strings[place] + 1 FOR length(consumer)) <> consumer LOOP
            place := place + 1;
        END LOOP;
        runs := runs || "rheo_to_uvarint"(place);
        IF place > cardinality(strings) THEN
            strings := strings || length(runs);
            runs := runs || consumer;
        END IF;
    END LOOP;
    ledger := substring(ledger FOR 1) || "rheo_to_uvarint"(last_end);
    IF format = 3 THEN
        ledger := ledger || "rheo_to_uvarint"((tail ->> 'missed')::bigint);
    END IF;
    ledger := ledger || "rheo_to_uvarint"(run_count) || runs;
    ledger := ledger || "rheo_checksum"(ledger);
    tail := tail || jsonb_build_object('runs', run_count, 'bytes', length(runs), 'end', last_end, 'expires', last_expiry, 'strings', strings);
END $$;
CREATE FUNCTION public.rheo_advance_partition(of_stream bigint, in_partition integer, events bigint) RETURNS TABLE(last bigint, indexed_stream bigint)
    LANGUAGE plpgsql ROWS 1
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    location tid;
BEGIN
    SELECT p.ctid, p.high, p.indexed_stream INTO location, last, indexed_stream FROM "rheo_partitions" p
    WHERE p.stream_id = of_stream AND p.partition BETWEEN in_partition AND in_partition ORDER BY p.partition DESC LIMIT 1
    FOR NO KEY UPDATE;
    IF FOUND THEN
        UPDATE "rheo_partitions" p SET high = p.high + events
        WHERE p.ctid = location AND p.stream_id + 0 = of_stream AND p.partition + 0 = in_partition;
        RETURN NEXT;
    END IF;
END $$;
CREATE FUNCTION public.rheo_append(stream text, type text DEFAULT NULL::text, key text DEFAULT NULL::text, payload jsonb DEFAULT NULL::jsonb, id text DEFAULT NULL::text, metadata jsonb DEFAULT NULL::jsonb, at timestamp with time zone DEFAULT '-infinity'::timestamp with time zone, name text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $_$
DECLARE
    called       constant timestamptz := clock_timestamp();
    micros       constant bigint := extract(epoch FROM called) * 1000000;
    is_new       constant boolean := coalesce(id, '') = '';
    is_later     constant boolean := at IS DISTINCT FROM '-infinity' OR name IS NOT NULL;
    failure      constant text := format('rheo: append to stream "%s": ', stream);
    problem      text;
    target       record;
    in_partition integer;
    notified     text;
    version      text;
    given        jsonb;
    repeated     text;
BEGIN
    IF is_new OR is_later THEN -- a UUIDv7 with twelve bits for the time within the millisecond
        version := encode(overlay(uuid_send(gen_random_uuid()) PLACING int8send((micros / 1000 << 16) + 28672 + micros % 1000 * 4096 / 1000) FROM 1), 'hex')::uuid;
        id := CASE WHEN is_new THEN version ELSE id END;
    END IF;
    name := coalesce(nullif(name, ''), id);
    key := coalesce(key, '');
    type := coalesce(type, '');
    payload := coalesce(payload, 'null');
    metadata := nullif(nullif(metadata, 'null'), jsonb_build_object());
    problem := coalesce("rheo_name_problem"('stream name', coalesce(stream, '')), "rheo_event_problem"(id, key, type, metadata, payload), CASE
        WHEN NOT is_later THEN NULL
        WHEN at IS NULL OR at = '-infinity' THEN 'time is missing; set at'
        WHEN at < 'epoch' THEN format('time is %s, must not be before 1970', at)
        WHEN at > called + interval '10 years' THEN format('time is %s, must be at most 10 years ahead', at)
        ELSE "rheo_name_problem"('name', name) END);
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = failure || 'invalid: ' || problem;
    END IF;
    SELECT s.id, s.partitions INTO target FROM "rheo_streams" s WHERE s.name = stream;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = failure || 'not found: the stream does not exist; create it with EnsureStream';
    END IF;
    in_partition := "rheo_partition_of"(convert_to(CASE key WHEN '' THEN name ELSE key END, 'UTF8'), target.partitions);
    IF NOT is_new AND "rheo_has_conflict"(target.id, in_partition, id, key, type, payload) THEN
        RAISE unique_violation USING MESSAGE = failure || format(
            'conflict: partition %s has another event with the ID "%s"; give each event an ID of its own', in_partition, id);
    END IF;
    IF is_later THEN
        repeated := "rheo_find_repeated"(target.id, key, name, CASE WHEN NOT is_new THEN id END, at, type, metadata, payload);
        IF repeated IS NOT NULL THEN
            RETURN repeated;
        END IF;
        given := jsonb_build_array(jsonb_build_object('due', at, 'partition', in_partition, 'version', version, 'name', name, 'id', id,
            'key', key, 'type', type, 'metadata', metadata, 'payload', payload::text));
        IF is_new OR json_typeof("rheo_find_ids"(target.id, given)) = 'null' THEN
            PERFORM "rheo_schedule"(target.id, given);
        END IF;
        RETURN id;
    END IF;
    INSERT INTO "rheo_pending" (stream_id, ts, partition, id, key, type, metadata, payload, new_id)
    SELECT target.id, called, in_partition, id, key, type, metadata, payload, is_new WHERE pg_current_xact_id() IS NOT NULL;
    -- Transactions that notify commit one after the other. Consumers keep looking for a while after a notification, so a connection sends
    -- at most one in 50ms for each stream.
    notified := 'rheo.notified_' || target.id;
    IF abs(micros - coalesce(nullif(current_setting(notified, true), ''), '0')::bigint) >= 50000 AND "rheo_may_notify"() THEN
        PERFORM pg_notify('rheo_' || $n$"rheo_pending"$n$::regclass::oid, 'p:' || stream), set_config(notified, micros::text, false);
    END IF;
    RETURN id;
END $_$;
CREATE FUNCTION public.rheo_await_other_fetches(INOUT state public.rheo_fetch_state, of_stream bigint) RETURNS public.rheo_fetch_state
    LANGUAGE plpgsql
    AS $$
DECLARE
    before CONSTANT "rheo_cursors" := state.progress;
    fresh  record;
BEGIN
    PERFORM pg_advisory_xact_lock(hashint8extended(before.group_id, before.partition + 1));
    SELECT progress, log.last_sequence INTO fresh
    FROM "rheo_find_cursor"(before.group_id, before.partition) progress, "rheo_find_partition"(of_stream, before.partition) log;
    state.progress := fresh.progress;
    state.last_sequence := fresh.last_sequence;
END $$;
CREATE FUNCTION public.rheo_cancel(stream text, key text DEFAULT NULL::text, name text DEFAULT NULL::text) RETURNS boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    failure constant text := format('rheo: cancel an event of stream "%s": ', stream);
    problem text;
    target  record;
    removed text;
    logged  json;
BEGIN
    key := coalesce(key, '');
    problem := coalesce(
        "rheo_name_problem"('stream name', coalesce(stream, '')), "rheo_event_problem"(NULL, key, NULL, NULL, NULL), "rheo_name_problem"('name', coalesce(name, '')));
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = failure || 'invalid: ' || problem;
    END IF;
    SELECT s.id, s.partitions INTO target FROM "rheo_streams" s WHERE s.name = stream;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = failure || 'not found: the stream does not exist; create it with EnsureStream';
    END IF;
    removed := "rheo_unschedule"(target.id, jsonb_build_array(jsonb_build_object('key', key, 'name', name, 'version', ''))) ->> 0;
    IF removed IS NULL THEN
        RETURN false;
    END IF;
    -- An event waits and is in the log, too, if it was scheduled again at the moment when it was appended.
    logged := "rheo_find_ids"(target.id, jsonb_build_array(jsonb_build_object(
        'id', removed, 'partition', "rheo_partition_of"(convert_to(coalesce(nullif(key, ''), name), 'UTF8'), target.partitions))));
    RETURN json_typeof(logged) = 'null';
END $$;
CREATE FUNCTION public.rheo_change_queued(INOUT progress public.rheo_cursors, now bigint, removed bigint[], added public.rheo_queued[], served_lanes bigint[] DEFAULT '{}'::bigint[]) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
DECLARE
    deleted         "rheo_queued"[];
    changes         "rheo_queue_change"[];
    added_undelayed bigint[];
    added_due       bigint[];
BEGIN
    IF cardinality(removed) > 0 AND progress.queued_count > 0 THEN
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is compared, too; "+ 0" rules out its index.
        WITH deletion AS (
            DELETE FROM "rheo_queued" queued WHERE queued.group_id + 0 = progress.group_id AND queued.ctid = ANY (ARRAY(
                SELECT (SELECT match.ctid FROM "rheo_queued" match
                        WHERE match.group_id = progress.group_id AND match.partition = progress.partition AND match.sequence = wanted.sequence LIMIT 1)
                FROM unnest(removed) AS wanted(sequence)))
            RETURNING queued AS event
        )
        SELECT array_agg(deletion.event) INTO deleted FROM deletion;
    END IF;
    IF cardinality(added) > 0 THEN
        INSERT INTO "rheo_queued" SELECT * FROM unnest(added);
    ELSIF deleted IS NULL THEN
        RETURN;
    END IF;
    SELECT array_agg(ROW(per_lane.lane, per_lane.first_sequence, per_lane.count_change,
                         CASE WHEN per_lane.lane IN (SELECT unnest(served_lanes)) THEN now END)::"rheo_queue_change"),
           array_agg(per_lane.first_undelayed), array_agg(per_lane.first_due),
           progress.queued_count + sum(per_lane.count_change),
           progress.failed_count + sum(per_lane.failed_change),
           progress.put_off_count + sum(per_lane.put_off_change),
           least(progress.first_queued, min(per_lane.first_sequence)) -- only a lower bound, from which update_queues finds the exact value
    INTO changes, added_undelayed, added_due, progress.queued_count, progress.failed_count, progress.put_off_count, progress.first_queued
    FROM (
        SELECT event.lane, min(event.sequence) AS first_sequence, sum(event.sign) AS count_change,
               min(event.sequence) FILTER (WHERE event.sign > 0 AND event.due = 0) AS first_undelayed,
               min(event.due) FILTER (WHERE event.sign > 0 AND event.due > 0) AS first_due,
               sum(event.sign * (event.attempts > 0)::integer) AS failed_change,
               sum(event.sign * (event.attempts = 0 AND event.due > 0)::integer) AS put_off_change
        FROM (SELECT -1 AS sign, * FROM unnest(deleted) UNION ALL SELECT 1, * FROM unnest(added)) event
        GROUP BY event.lane
    ) per_lane;
    progress := "rheo_update_queues"(progress, now, changes, added_undelayed, added_due);
END $$;
CREATE FUNCTION public.rheo_change_waiting(of_group bigint, in_partition integer, with_version bigint, of_set bigint, removed bigint[], firsts bigint[], lasts bigint[], lanes bigint[], ranks bigint[], turns bigint[], dues bigint[], attempts integer[], reasons text[]) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    IF with_version = (SELECT l.version FROM "rheo_ledgers" l
                       WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1) THEN
        DELETE FROM "rheo_waiting" d
        WHERE d.ctid = ANY (ARRAY(SELECT (SELECT w.ctid FROM "rheo_waiting" w WHERE w.set_id = of_set AND w.last = n) FROM unnest(removed) AS n))
          AND d.set_id + 0 = of_set AND d.last + 0 = ANY (removed); -- see move_pending
        INSERT INTO "rheo_waiting" (set_id, group_id, partition, first, last, lane, rank, turn, due, attempt, reason)
        SELECT of_set, of_group, in_partition, a.* FROM unnest(firsts, lasts, lanes, ranks, turns, dues, attempts, reasons) a;
    END IF;
END $$;
CREATE FUNCTION public.rheo_check_acked() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
BEGIN
    IF NEW.taken < 0 AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        IF NEW.taken = -1 THEN -- the trigger take_with_note does not protect this note, so the ledger must not have changed at all
            PERFORM FROM public.rheo_ledgers l WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition FOR UPDATE;
        END IF;
        PERFORM pg_advisory_xact_lock_shared($n$public.rheo_acked$n$::regclass::integer, NEW.group_id::integer);
        IF public.rheo_is_untaken(NEW.group_id, NEW.partition, NEW.sequence, NEW.claim)
           AND (NEW.taken = -3 OR public.rheo_has_lease(NEW.group_id, NEW.partition, NEW.sequence, NEW.claim)) THEN
            RETURN NULL;
        END IF;
    ELSE
        PERFORM pg_advisory_xact_lock_shared($n$public.rheo_acked$n$::regclass::integer, NEW.group_id::integer);
        IF (SELECT l.taken = NEW.taken OR l.leases @> (((l.version # NEW.claim) >> 2) + NEW.sequence) FROM public.rheo_ledgers l
            WHERE l.group_id = NEW.group_id AND l.partition BETWEEN NEW.partition AND NEW.partition ORDER BY l.partition DESC LIMIT 1) THEN
            RETURN NULL; -- this is the usual case, so PostgreSQL seldom has to plan and run what follows
        END IF;
        IF public.rheo_has_lease(NEW.group_id, NEW.partition, NEW.sequence, NEW.claim) THEN
            RETURN NULL;
        END IF;
    END IF;
    RAISE EXCEPTION 'the lease of event % in partition % was lost before the commit', NEW.sequence, NEW.partition
    USING ERRCODE = 'serialization_failure', CONSTRAINT = TG_NAME, HINT = 'Return the error from the handler. The event is delivered again.';
END $_$;
CREATE FUNCTION public.rheo_checksum(data bytea) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE
    of_byte CONSTANT bigint[] := '[0:255]={
        0,4067132163,3778769143,324072436,3348797215,904991772,648144872,3570033899,2329499855,2024987596,1809983544,2575936315,
        1296289744,3207089363,2893594407,1578318884,274646895,3795141740,4049975192,51262619,3619967088,632279923,922689671,3298075524,
        2592579488,1760304291,2075979607,2312596564,1562183871,2943781820,3156637768,1313733451,549293790,3537243613,3246849577,871202090,
        3878099393,357341890,102525238,4101499445,2858735121,1477399826,1264559846,3107202533,1845379342,2677391885,2361733625,2125378298,
        820201905,3263744690,3520608582,598981189,4151959214,85089709,373468761,3827903834,3124367742,1213305469,1526817161,2842354314,
        2107672161,2412447074,2627466902,1861252501,1098587580,3004210879,2688576843,1378610760,2262928035,1955203488,1742404180,2511436119,
        3416409459,969524848,714683780,3639785095,205050476,4266873199,3976438427,526918040,1361435347,2739821008,2954799652,1114974503,
        2529119692,1691668175,2005155131,2247081528,3690758684,697762079,986182379,3366744552,476452099,3993867776,4250756596,255256311,
        1640403810,2477592673,2164122517,1922457750,2791048317,1412925310,1197962378,3037525897,3944729517,427051182,170179418,4165941337,
        746937522,3740196785,3451792453,1070968646,1905808397,2213795598,2426610938,1657317369,3053634322,1147748369,1463399397,2773627110,
        4215344322,153784257,444234805,3893493558,1021025245,3467647198,3722505002,797665321,2197175160,1889384571,1674398607,2443626636,
        1164749927,3070701412,2757221520,1446797203,137323447,4198817972,3910406976,461344835,3484808360,1037989803,781091935,3705997148,
        2460548119,1623424788,1939049696,2180517859,1429367560,2807687179,3020495871,1180866812,410100952,3927582683,4182430767,186734380,
        3756733383,763408580,1053836080,3434856499,2722870694,1344288421,1131464017,2971354706,1708204729,2545590714,2229949006,1988219213,
        680717673,3673779818,3383336350,1002577565,4010310262,493091189,238226049,4233660802,2987750089,1082061258,1395524158,2705686845,
        1972364758,2279892693,2494862625,1725896226,952904198,3399985413,3656866545,731699698,4283874585,222117402,510512622,3959836397,
        3280807620,837199303,582374963,3504198960,68661723,4135334616,3844915500,390545967,1230274059,3141532936,2825850620,1510247935,
        2395924756,2091215383,1878366691,2644384480,3553878443,565732008,854102364,3229815391,340358836,3861050807,4117890627,119113024,
        1493875044,2875275879,3090270611,1247431312,2660249211,1828433272,2141937292,2378227087,3811616794,291187481,34330861,4032846830,
        615137029,3603020806,3314634738,939183345,1776939221,2609017814,2295496738,2058945313,2926798794,1545135305,1330124605,3173225534,
        4084100981,17165430,307568514,3762199681,888469610,3332340585,3587147933,665062302,2042050490,2346497209,2559330125,1793573966,
        3190661285,1279665062,1595330642,2910671697}';
    crc bigint := 4294967295;
BEGIN
    FOR i IN 0 .. length(data) - 1 LOOP
        crc := of_byte[(crc # get_byte(data, i)) & 255] # (crc >> 8);
    END LOOP;
    crc := crc # 4294967295;
    RETURN substring(int8send((crc & 255) << 24 | ((crc >> 8 & 255) << 16) | ((crc >> 16 & 255) << 8) | (crc >> 24)) FROM 5);
END $$;
CREATE FUNCTION public.rheo_choose_open(progress public.rheo_cursors, expired public.rheo_queued[], request public.rheo_fetch_request, wanted integer, with_delayed boolean, OUT leased public.rheo_queued[], OUT hidden public.rheo_queued[], OUT dead public.rheo_queued[], OUT gone public.rheo_queued[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    suspect_strikes CONSTANT integer := 2; -- the index queued_suspects and next_suspects have the same number
    dead_strikes    CONSTANT integer := 10;
    due_by          CONSTANT bigint := "rheo_due_by"(request);
    delayed_events  CONSTANT bigint := progress.failed_count + progress.put_off_count;
    -- No key has to wait, and a scan by sequence passes over only few events that are not due.
    is_simple_scan  boolean := NOT "rheo_keys_can_block"(progress, request) AND NOT "rheo_has_rate_limits"(request) AND delayed_events <= "rheo_few_events"();
    expired_set     int8multirange := '{}';
    candidates      "rheo_queued"[];
    candidate       record;
    event           "rheo_queued";
    chain           bigint; -- null if the event waits for no other
    blocked_chains  bigint[] := '{}';
    follows_lease   boolean;
BEGIN
    IF expired IS NOT NULL THEN
        SELECT range_agg(int8range(listed.sequence, listed.sequence, '[]')) INTO expired_set FROM unnest(expired) listed;
    END IF;
    -- While the first event waits, each scan would begin there, and read the dead rows of all that were queued since.
    IF is_simple_scan AND delayed_events > 0 AND NOT request.is_open_first THEN
        SELECT head.due <= request.now INTO is_simple_scan FROM "rheo_queued" head
        WHERE head.group_id = progress.group_id AND head.partition = progress.partition AND head.sequence = progress.first_queued;
    END IF;
    IF request.ordering = 'partition' OR (is_simple_scan AND NOT request.for_suspect) THEN
        -- It asks for spare candidates, because some may not be leased.
        candidates := ARRAY(SELECT listed FROM "rheo_next_by_sequence"(progress, request, expired, wanted + "rheo_few_events"()) listed);
    ELSIF request.for_suspect THEN
        candidates := ARRAY(SELECT listed FROM "rheo_next_suspects"(progress, request, expired, expired_set, due_by) listed);
    ELSE
        candidates := "rheo_next_by_lane"(progress, request, expired, expired_set, wanted, with_delayed);
    END IF;
    IF cardinality(candidates) = 0 THEN
        RETURN;
    END IF;
    FOR candidate IN
        SELECT listed AS event, coalesce(
            (SELECT true FROM "rheo_events" log -- BETWEEN with ORDER BY forces the primary key. An erased event has a null payload
             WHERE log.stream_id = request.stream_id AND log.partition = progress.partition AND log.sequence BETWEEN listed.sequence AND listed.sequence
               AND log.payload IS NOT NULL
             ORDER BY log.sequence LIMIT 1),
            (SELECT true FROM "rheo_kept" kept WHERE kept.stream_id = request.stream_id AND kept.partition = progress.partition AND kept.sequence = listed.sequence),
            false) AS is_stored
        FROM unnest(candidates) listed
    LOOP
        event := candidate.event;
        chain := CASE WHEN request.ordering = 'partition' THEN progress.partition WHEN "rheo_is_ordered_lane"(progress, event.lane) THEN event.lane END;
        CONTINUE WHEN chain = ANY (blocked_chains);
        CASE
        WHEN event.due > due_by THEN
            blocked_chains := blocked_chains || chain;
        WHEN event.is_given_up OR event.strikes >= dead_strikes OR event.attempts >= request.max_attempts THEN
            event.reason := CASE WHEN event.is_given_up THEN 'given up by hand'
                                 WHEN event.strikes >= dead_strikes THEN 'its process ended each time it was handled'
                                 ELSE coalesce(nullif(event.reason, ''), 'no attempts left') END;
            dead := dead || event;
        WHEN NOT candidate.is_stored THEN
            gone := gone || event;
        WHEN event.strikes >= suspect_strikes AND NOT request.for_suspect THEN
            follows_lease := chain IS NOT NULL AND EXISTS (
                SELECT FROM (
                    SELECT earlier.lane FROM unnest(leased) earlier
                    UNION ALL -- with those of earlier rounds
                    SELECT lease.lane FROM "rheo_in_flight" lease
                    WHERE lease.claim = request.claim AND lease.run_end >= 0 AND lease.partition + 0 = progress.partition
                ) own WHERE request.ordering = 'partition' OR own.lane = event.lane);
            IF NOT follows_lease THEN
                event.due := request.now + "rheo_suspect_delay"();
                hidden := hidden || event;
            END IF;
            blocked_chains := blocked_chains || chain;
        WHEN (event.strikes < suspect_strikes AND request.for_suspect) OR coalesce(dead, gone, hidden) IS NOT NULL THEN
            blocked_chains := blocked_chains || chain;
        ELSE
            leased := leased || event;
            EXIT WHEN cardinality(leased) = wanted;
            -- The circuit breaker has deferred the event, and has seen no recovery. It will probably fail again, so later ones would be leased in vain.
            IF event.is_held AND NOT event.is_woken AND progress.has_key_order THEN
                blocked_chains := blocked_chains || chain;
            END IF;
        END CASE;
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_choose_queued(state public.rheo_fetch_state, request public.rheo_fetch_request, wanted integer, with_delayed boolean, OUT leased public.rheo_queued[], OUT hidden public.rheo_queued[], OUT dead public.rheo_queued[], OUT gone public.rheo_queued[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    suspect_strikes CONSTANT integer := 2; -- the index queued_suspects and next_suspects have the same number
    dead_strikes    CONSTANT integer := 10;
    progress        CONSTANT "rheo_cursors" := state.progress;
    due_by          CONSTANT bigint := request.now + CASE WHEN request.for_suspect THEN "rheo_suspect_delay"() ELSE 0 END;
    -- No key has to wait, and a scan by sequence passes over only few events that are not due.
    is_simple_scan  CONSTANT boolean := NOT "rheo_keys_can_block"(progress, request) AND NOT "rheo_has_rate_limits"(request)
                                        AND progress.failed_count + progress.put_off_count <= "rheo_few_events"();
    candidates      "rheo_queued"[];
    candidate       record;
    event           "rheo_queued";
    chain           bigint; -- null if the event waits for no other
    blocked_chains  bigint[] := '{}';
BEGIN
    IF request.ordering = 'partition' OR (is_simple_scan AND NOT request.for_suspect) THEN
        -- It asks for spare candidates, because some may not be leased.
        candidates := ARRAY(SELECT listed FROM "rheo_next_by_sequence"(progress, request, state.expired, wanted + "rheo_few_events"()) listed);
    ELSIF request.for_suspect THEN
        candidates := ARRAY(SELECT listed FROM "rheo_next_suspects"(progress, request, state.expired, state.expired_sequences, due_by) listed);
    ELSE
        candidates := "rheo_next_by_lane"(progress, request, state.expired, state.expired_sequences, wanted, with_delayed);
    END IF;
    IF cardinality(candidates) = 0 THEN
        RETURN;
    END IF;
    FOR candidate IN
        SELECT listed AS event, coalesce(
            (SELECT true FROM "rheo_events" log -- BETWEEN with ORDER BY forces the primary key. An erased event has a null payload
             WHERE log.stream_id = request.stream_id AND log.partition = progress.partition AND log.sequence BETWEEN listed.sequence AND listed.sequence
               AND log.payload IS NOT NULL
             ORDER BY log.sequence LIMIT 1),
            (SELECT true FROM "rheo_kept" kept WHERE kept.stream_id = request.stream_id AND kept.partition = progress.partition AND kept.sequence = listed.sequence),
            false) AS is_stored
        FROM unnest(candidates) listed
    LOOP
        event := candidate.event;
        chain := CASE WHEN request.ordering = 'partition' THEN progress.partition WHEN "rheo_is_ordered_lane"(progress, event.lane) THEN event.lane END;
        CONTINUE WHEN chain = ANY (blocked_chains);
        CASE
        WHEN event.due > due_by THEN
            blocked_chains := blocked_chains || chain;
        WHEN event.is_given_up OR event.strikes >= dead_strikes OR event.attempts >= request.max_attempts THEN
            event.reason := CASE WHEN event.is_given_up THEN 'given up by hand'
                                 WHEN event.strikes >= dead_strikes THEN 'its process ended each time it was handled'
                                 ELSE coalesce(nullif(event.reason, ''), 'no attempts left') END;
            dead := dead || event;
        WHEN NOT candidate.is_stored THEN
            gone := gone || event;
        WHEN event.strikes >= suspect_strikes AND NOT request.for_suspect THEN
            event.due := request.now + "rheo_suspect_delay"();
            hidden := hidden || event;
            blocked_chains := blocked_chains || chain;
        WHEN event.strikes < suspect_strikes AND request.for_suspect THEN
            blocked_chains := blocked_chains || chain;
        ELSE
            leased := leased || event;
            EXIT WHEN cardinality(leased) = wanted;
            -- The circuit breaker has deferred the event, and has seen no recovery. It will probably fail again, so later ones would be leased in vain.
            IF event.is_held AND NOT event.is_woken AND progress.has_key_order THEN
                blocked_chains := blocked_chains || chain;
            END IF;
        END CASE;
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_clear_cursor(progress public.rheo_cursors, with_queued boolean) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    DELETE FROM "rheo_in_flight" lease
    WHERE lease.sequence = ANY (ARRAY(SELECT listed.sequence FROM "rheo_leases_in"(progress) listed))
      AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
    DELETE FROM "rheo_renewals" renewal WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition;
    IF with_queued THEN
        DELETE FROM "rheo_queued" queued WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition;
        DELETE FROM "rheo_queues" queue WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition;
    END IF;
END $$;
CREATE FUNCTION public.rheo_close_queues(INOUT progress public.rheo_cursors, now bigint, closed jsonb) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
DECLARE
    changes "rheo_queue_change"[] := ARRAY(
        SELECT "rheo_turn_change"(queue.lane, waits_since => closing.until::bigint)
        FROM jsonb_each_text(closed) AS closing(key, until)
        CROSS JOIN LATERAL "rheo_find_queue"(progress, "rheo_lane_of"(progress.group_id, progress.partition, closing.key)) queue
        WHERE closing.until::bigint > now AND (queue.turn <= now OR NOT queue.is_delayed));
BEGIN
    IF cardinality(changes) > 0 THEN
        progress := "rheo_update_queues"(progress, now, changes);
    END IF;
END $$;
CREATE FUNCTION public.rheo_commit_event(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint, after bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $_$
BEGIN
    DELETE FROM "rheo_in_flight" lease
    WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition
      AND lease.claim = with_claim AND NOT lease.is_given_up;
    IF NOT FOUND OR (after <> 0 AND current_setting('transaction_isolation') <> 'serializable' AND "rheo_is_open"(of_group, in_partition, after)) THEN
        RAISE EXCEPTION 'the lease of event % in partition % was lost before the commit', with_sequence, in_partition
        USING ERRCODE = 'serialization_failure', CONSTRAINT = (parse_ident($n$"rheo_check_acked"$n$))[1],
              HINT = 'Return the error from the handler. The event is delivered again.';
    END IF;
END $_$;
CREATE FUNCTION public.rheo_commit_noted() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    PERFORM "rheo_commit_event"(NEW.group_id, NEW.partition, NEW.sequence, NEW.claim, after => 0); -- note_acks has checked the order
    DELETE FROM "rheo_noted" note WHERE note.ctid = NEW.ctid AND note.claim + 0 = NEW.claim;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_count_for_view(of_group bigint, in_partition integer, token bigint, config jsonb, now bigint) RETURNS TABLE(cursor bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, waiting_for_time bigint, waiting_for_key bigint, estimated boolean)
    LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 1
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    IF EXISTS (SELECT FROM "rheo_ledgers" l WHERE l.group_id = of_group AND l.partition = in_partition AND l.version = token) THEN
        RETURN QUERY
        SELECT c.cursor, c.lowest, c.in_flight, c.retrying, c.behind, c.waiting_for_time, c.waiting_for_key, c.estimated
        FROM "rheo_count_open"(of_group, in_partition, config, now) c;
    END IF;
END $$;
CREATE FUNCTION public.rheo_count_gone(INOUT state public.rheo_fetch_state, of_stream bigint, gone public.rheo_queued[]) RETURNS public.rheo_fetch_state
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    deleted bigint;
BEGIN
    SELECT count(*) INTO deleted FROM "rheo_find_partition"(of_stream, (state.progress).partition) log, unnest(gone) event
    WHERE event.sequence >= log.first_sequence;
    state.progress.missed := least((state.progress).missed + deleted, (state.progress).cursor);
    state.skipped := state.skipped + cardinality(gone);
    state.missed := state.missed + deleted;
    state.deleted := state.deleted + deleted;
END $$;
CREATE FUNCTION public.rheo_count_idle_backlog(progress public.rheo_cursors, slots integer) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    max_queues      CONSTANT integer := 100;
    events_per_slot CONSTANT integer := 100; -- as in estimateIdleBacklog of redisstore
BEGIN
    RETURN (
        SELECT coalesce(sum(greatest(
            least(sample.event_count * sample.room / slots, greatest(sample.second_longest, events_per_slot * (sample.room - 1)))
            - sample.room, 0)), 0)
        FROM (
            SELECT queue.event_count, slots - leased.events AS room,
                   nth_value(queue.event_count, 2) OVER (
                       ORDER BY queue.event_count DESC ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING) AS second_longest
            FROM (SELECT * FROM "rheo_queues_by_turn"(progress, false, progress.first_ready_turn) LIMIT max_queues) queue
            CROSS JOIN LATERAL (SELECT count(*) AS events FROM "rheo_leases_in_lane"(progress, queue.lane)) leased
            WHERE queue.lane >= 0 -- count_queued has counted all events without a key
        ) sample
        WHERE sample.room > 0
    );
END $$;
CREATE TABLE public.rheo_queues (
    group_id bigint NOT NULL,
    lane bigint NOT NULL,
    event_count bigint NOT NULL,
    first_sequence bigint NOT NULL,
    waits_since bigint NOT NULL,
    turn bigint NOT NULL,
    partition integer NOT NULL,
    is_delayed boolean NOT NULL,
    version bigint DEFAULT 0 NOT NULL,
    first_undelayed bigint DEFAULT 0,
    first_due bigint DEFAULT 1
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='500', vacuum_truncate='false');
CREATE FUNCTION public.rheo_count_in_queue(progress public.rheo_cursors, queue public.rheo_queues, now bigint, max_per_key integer, max_events integer) RETURNS TABLE(ready bigint, waiting_for_time bigint, is_partial boolean)
    LANGUAGE sql STABLE
    AS $$
    SELECT least(queue.event_count - not_due.events, CASE -- a null sets no bound
               WHEN queue.is_delayed AND queue.turn > now THEN 0
               WHEN "rheo_is_ordered_lane"(progress, queue.lane) THEN (leased.events = 0)::integer
               WHEN queue.lane >= 0 AND max_per_key > 0 THEN greatest(max_per_key - leased.events, 0) END), -- a negative lane has no key
           not_due.events,
           later.events = max_events
    FROM (
        SELECT count(*) AS events
        FROM (
            SELECT FROM "rheo_undelayed_in_lane"(progress, queue.lane, queue.first_undelayed)
            UNION ALL
            SELECT FROM "rheo_delayed_in_lane"(progress, queue.lane, queue.first_due) delayed WHERE delayed.due <= now
            LIMIT least(queue.event_count, max_events)
        ) event
    ) due
    CROSS JOIN LATERAL (
        SELECT count(*) AS events, max(event.due) AS last_due
        FROM (
            SELECT queued.due FROM "rheo_queued" queued -- for the conditions, see delayed_in_lane
            WHERE due.events = max_events AND queue.first_due IS NOT NULL
              AND queued.lane = queue.lane AND queued.due >= 0 AND queued.due > now AND queued.group_id + 0 = progress.group_id
            ORDER BY queued.due DESC LIMIT max_events
        ) event
    ) later
    CROSS JOIN LATERAL (
        SELECT CASE WHEN due.events < max_events THEN queue.event_count - due.events
                    WHEN later.events < max_events THEN later.events
                    ELSE least(queue.event_count - due.events, greatest(later.events,
                        queue.event_count::float * (progress.failed_count + progress.put_off_count) / progress.queued_count
                        * (later.last_due - now) / (later.last_due - least(queue.first_due, now))))::bigint END AS events
    ) not_due
    CROSS JOIN LATERAL (
        SELECT count(*) AS events FROM "rheo_leases_in_lane"(progress, queue.lane) WHERE queue.turn <= now OR NOT queue.is_delayed
    ) leased
$$;
CREATE FUNCTION public.rheo_count_ledger(ledger bytea, now bigint, OUT in_flight bigint, OUT retrying bigint, OUT behind bigint, OUT waiting_for_time bigint, OUT waiting_for_key bigint, OUT estimated boolean) RETURNS record
    LANGUAGE plpgsql IMMUTABLE
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    pos     integer := 1;
    v       bigint;
    header  bigint[];
    parked  bigint := 0;
    delayed bigint := 0;
    due     bigint := 0;
    is_idle boolean := false;
BEGIN
    IF get_byte(nullif(ledger, ''), 0) = 4 THEN
        FOR i IN 1 .. 9 LOOP -- cursor, missed, set, stamp, count, failed, put off, floor, due time
            SELECT u.pos, u.value INTO pos, v FROM "rheo_uvarint"(ledger, pos) u;
            header := header || v;
        END LOOP;
        parked := header[5];
        delayed := header[6] + header[7];
        -- A due time up to 2^48 is a position; see store/waiting/position.go.
        -- One in this range is in seconds, and says that keys are idle; see store/waiting/idle_keys.go.
        is_idle := header[9] BETWEEN 1 << 29 AND 1::bigint << 33;
        due := CASE WHEN header[9] * CASE WHEN is_idle THEN 1000000 WHEN header[9] <= 1::bigint << 48 THEN 16 ELSE 1 END
                         <= now - 10000000 THEN parked
                    WHEN header[9] <= now THEN 1 ELSE 0 END;
    END IF;
    SELECT coalesce(sum(r.events) FILTER (WHERE r.state = 'leased' AND r.at_micros > now), 0),
           coalesce(sum(r.events) FILTER (WHERE r.state = 'available' OR r.at_micros <= now), 0) + parked,
           coalesce(sum(r.events) FILTER (WHERE r.attempt = 0 AND r.at_micros = 0), 0) + parked - delayed,
           coalesce(sum(r.events) FILTER (WHERE r.state = 'available' AND r.at_micros > now), 0) + greatest(delayed - due, 0)
    INTO in_flight, retrying, behind, waiting_for_time
    FROM (SELECT d.*, d.to_sequence - d.from_sequence + 1 AS events FROM "rheo_ledger_runs"(("rheo_split_ledger"(ledger)).runs) d) r;
    waiting_for_key := parked - greatest(delayed, due);
    estimated := behind > 0 OR due > 0;
    IF is_idle THEN
        behind := 0;
        waiting_for_key := 0;
    END IF;
END $$;
CREATE FUNCTION public.rheo_count_left(state public.rheo_fetch_state, request public.rheo_fetch_request, queued_before bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    progress CONSTANT "rheo_cursors" := state.progress;
BEGIN
    IF progress.cursor < state.last_sequence THEN
        RETURN state.last_sequence - progress.cursor;
    ELSIF "rheo_needs_sweep"(progress, request.now) THEN
        RETURN 1;
    ELSIF NOT "rheo_has_events"(progress, state.last_sequence, request.ordering, request.now) THEN
        RETURN 0;
    ELSIF state.remaining > 0 AND NOT "rheo_is_round_robin"(queued_before, request) THEN -- it has seen all queued events, and had capacity to spare
        RETURN 0;
    END IF;
    request.claim := ~request.claim; -- ask as another fetch would, for which the keys that this one has leased are busy
    RETURN CASE WHEN "rheo_waits_for_keys"(progress, state.last_sequence, request) THEN 0 ELSE 1 END;
END $$;
CREATE FUNCTION public.rheo_count_open(of_group bigint, in_partition integer, config jsonb, now bigint) RETURNS TABLE(cursor bigint, missed bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, put_off bigint, ready bigint, waiting_for_time bigint, waiting_for_key bigint, estimated boolean)
    LANGUAGE plpgsql STABLE ROWS 1
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    progress     "rheo_cursors";
    expired      bigint;
    ready_queued bigint := 0;
    slots        integer;
    idle_backlog bigint;
    has_key_rate CONSTANT boolean := coalesce((config -> 'rate_per_key' ->> 'events')::integer > 0, false);
BEGIN
    SELECT * INTO progress FROM "rheo_find_cursor"(of_group, in_partition);
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT least(min(lease.sequence), progress.first_queued), count(*) FILTER (WHERE lease.expires > now), count(*) FILTER (WHERE lease.expires <= now)
    INTO lowest, in_flight, expired FROM "rheo_leases_in"(progress) lease;
    waiting_for_time := 0;
    estimated := false;
    IF progress.queued_count > 0 THEN
        SELECT * INTO ready_queued, waiting_for_time, estimated FROM "rheo_count_queued"(progress, now, (config ->> 'max_per_key')::integer);
        IF config ->> 'ordering' = 'partition' THEN -- all wait for the first, unless that can be leased
            SELECT CASE WHEN in_flight = 0 AND head.due <= now THEN ready_queued ELSE 0 END INTO ready_queued FROM "rheo_queued" head
            WHERE head.group_id = of_group AND head.partition = in_partition AND head.sequence = progress.first_queued;
        END IF;
        slots := CASE WHEN progress.has_key_order THEN 1 ELSE (config ->> 'max_per_key')::integer END;
        -- If keys are waiting for their rate, those that look idle will do so, too, as soon as a fetch comes to them.
        IF slots > 0 AND NOT (has_key_rate AND EXISTS (SELECT FROM "rheo_queues_by_turn"(progress, true, now))) THEN
            idle_backlog := least("rheo_count_idle_backlog"(progress, slots), progress.queued_count - ready_queued - waiting_for_time);
            ready_queued := ready_queued + idle_backlog;
            estimated := estimated OR idle_backlog > 0;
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
CREATE FUNCTION public.rheo_count_queued(progress public.rheo_cursors, now bigint, max_per_key integer, OUT ready bigint, OUT waiting_for_time bigint, OUT is_estimate boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    max_queues        CONSTANT integer := 100; -- of each kind: delayed or not, and due or not
    max_events        CONSTANT integer := 64;  -- of each queue, and a quarter of it if the sample has more than 25
    delayed_events    CONSTANT bigint := progress.failed_count + progress.put_off_count;
    sample            record;
    unsampled         bigint;
    unsampled_waiting bigint := 0;
BEGIN
    SELECT coalesce(sum(queue.event_count), 0) AS event_count,
           coalesce(sum(counts.waiting_for_time), 0) AS waiting_for_time,
           coalesce(sum(counts.ready), 0) AS ready,
           count(*) FILTER (WHERE queue.turn <= now AND queue.is_delayed) = max_queues AS has_more_delayed,
           count(*) FILTER (WHERE NOT queue.is_delayed) >= max_queues AS has_more_ready,
           bool_or(counts.is_partial) AS has_partial_count
    INTO sample
    FROM (
        SELECT listed.*, ROW(listed.*)::"rheo_queues" AS whole, count(*) OVER () AS sample_size
        FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
        CROSS JOIN LATERAL (
            (SELECT * FROM "rheo_queues_by_turn"(progress, kind.is_delayed, kind.first_turn, now) LIMIT max_queues)
            UNION ALL
            (SELECT * FROM "rheo_queues" future
             WHERE future.group_id = progress.group_id AND future.partition = progress.partition AND future.is_delayed = kind.is_delayed
               AND future.turn >= 0 AND future.turn > now -- ">= 0" selects the partial index
             ORDER BY future.turn DESC LIMIT max_queues)
        ) listed
    ) queue
    CROSS JOIN LATERAL "rheo_count_in_queue"(
        progress, queue.whole, now, max_per_key, CASE WHEN queue.sample_size > 25 THEN max_events / 4 ELSE max_events END) counts;
    unsampled := progress.queued_count - sample.event_count;
    IF NOT sample.has_more_delayed THEN
        unsampled_waiting := least(unsampled, greatest(delayed_events - sample.waiting_for_time, 0));
    END IF;
    waiting_for_time := sample.waiting_for_time + unsampled_waiting;
    ready := sample.ready + CASE WHEN sample.has_more_delayed OR sample.has_more_ready THEN unsampled - unsampled_waiting ELSE 0 END;
    is_estimate := unsampled > 0 OR sample.has_partial_count;
END $$;
CREATE FUNCTION public.rheo_count_rejected() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM "rheo_rejected_counts";
        RETURN NULL;
    END IF;
    INSERT INTO "rheo_rejected_counts" AS c (group_id, partition, letters)
    SELECT r.group_id, r.partition, CASE TG_OP WHEN 'INSERT' THEN count(*) ELSE -count(*) END
    FROM changed r GROUP BY r.group_id, r.partition ORDER BY r.group_id, r.partition
    ON CONFLICT (group_id, partition) DO UPDATE SET letters = c.letters + excluded.letters;
    IF TG_OP = 'DELETE' THEN
        DELETE FROM "rheo_rejected_counts" c USING (SELECT DISTINCT r.group_id, r.partition FROM changed r) r
        WHERE c.group_id = r.group_id AND c.partition = r.partition AND c.letters <= 0;
    END IF;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_cover_trim(of_stream bigint, partitions integer[], throughs bigint[]) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    part    record;
    is_late boolean;
BEGIN
    FOR part IN
        SELECT g.id AS group_id, trimmed.partition, trimmed.through FROM "rheo_groups" g, unnest(partitions, throughs) AS trimmed(partition, through)
        WHERE g.stream_id = of_stream AND g.in_rows ORDER BY g.id, trimmed.partition
    LOOP
        PERFORM FROM "rheo_ledgers" summary
        WHERE summary.group_id = part.group_id AND summary.partition = part.partition AND summary.cursor < part.through FOR UPDATE;
        is_late := FOUND;
        -- One statement reads the cursor and the leases, so that they agree.
        PERFORM "rheo_write_stand_in"(progress, "rheo_lowest_open"(progress)) FROM "rheo_find_cursor"(part.group_id, part.partition) progress WHERE is_late;
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_cursors_with_work(of_stream bigint, of_group bigint, ordering text, partitions integer[], now bigint, until bigint) RETURNS TABLE(progress public.rheo_cursors, last_sequence bigint)
    LANGUAGE sql STABLE
    AS $$
    SELECT progress, log.last_sequence
    FROM unnest(partitions) AS number
    CROSS JOIN LATERAL "rheo_find_cursor"(of_group, number) progress
    CROSS JOIN LATERAL "rheo_find_partition"(of_stream, number) log
    WHERE "rheo_needs_sweep"(progress, now)
       OR ("rheo_has_events"(progress, log.last_sequence, ordering, until) AND NOT (ordering = 'partition' AND "rheo_has_leases"(progress)))
$$;
CREATE FUNCTION public.rheo_delayed_in_lane(progress public.rheo_cursors, in_lane bigint, from_due bigint) RETURNS SETOF public.rheo_queued
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rheo_queued" queued
    WHERE queued.lane = in_lane AND queued.due >= 0 AND queued.due >= from_due AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.due, queued.sequence
$$;
CREATE FUNCTION public.rheo_delete_dead_letters(of_group bigint, in_partition integer, sequences bigint[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    DELETE FROM "rheo_rejected" dead
    WHERE dead.group_id + 0 = of_group AND dead.partition + 0 = in_partition
      AND dead.ctid = ANY (ARRAY(
          SELECT (SELECT match.ctid FROM "rheo_rejected" match
                  WHERE match.group_id = of_group AND match.partition = in_partition AND match.sequence = wanted.sequence LIMIT 1)
          FROM unnest(sequences) AS wanted(sequence)))
      AND (dead.sequence IN (SELECT unnest(sequences))) IS TRUE;
END $$;
CREATE FUNCTION public.rheo_describe_dead(dead public.rheo_queued[]) RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN (
        SELECT json_agg(
            json_build_object('partition', alike.partition, 'from', lower(run), 'to', upper(run) - 1, 'attempts', alike.attempts, 'reason', alike.reason)
            ORDER BY alike.partition, run)
        FROM (
            SELECT event.partition, event.attempts, event.reason, range_agg(int8range(event.sequence, event.sequence, '[]')) AS runs
            FROM unnest(dead) event GROUP BY event.partition, event.attempts, event.reason
        ) alike, unnest(alike.runs) run)::text;
END $$;
CREATE FUNCTION public.rheo_drop_cursor() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    PERFORM "rheo_clear_cursor"("rheo_lock_cursor"(OLD.group_id, OLD.partition, may_wait => true), with_queued => false);
    DELETE FROM "rheo_cursors" progress WHERE progress.group_id = OLD.group_id AND progress.partition = OLD.partition;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_drop_queued() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    DELETE FROM "rheo_queued" queued WHERE queued.group_id = OLD.id;
    DELETE FROM "rheo_queues" queue WHERE queue.group_id = OLD.id;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_due_by(request public.rheo_fetch_request) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT request.now + CASE WHEN request.for_suspect THEN "rheo_suspect_delay"() ELSE 0 END
$$;
CREATE FUNCTION public.rheo_due_lanes(progress public.rheo_cursors, request public.rheo_fetch_request, expired_sequences int8multirange, with_delayed boolean, max_lanes integer) RETURNS public.rheo_due_lane[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN ARRAY(
        SELECT of_kind.lane
        FROM (VALUES (false, progress.first_ready_turn, request.now), -- a null matches no queue
                     (false, CASE WHEN progress.first_ready_turn IS NOT NULL THEN request.now + 1 END, 9223372036854775807),
                     (true, CASE WHEN with_delayed THEN progress.first_delayed_turn END, request.now))
            AS kind(is_delayed, first_turn, last_turn)
        CROSS JOIN LATERAL (
            SELECT ROW(queue.lane, queue.first_sequence, CASE WHEN queue.turn > request.now THEN 0 ELSE queue.turn END, allowed.room)::"rheo_due_lane" AS lane
            FROM "rheo_queues_by_turn"(progress, kind.is_delayed, kind.first_turn, kind.last_turn) queue
            CROSS JOIN LATERAL "rheo_lane_room"(progress, request, queue.lane, expired_sequences) allowed
            WHERE allowed.room > 0 LIMIT max_lanes
        ) of_kind);
END $$;
CREATE FUNCTION public.rheo_end_expired(INOUT state public.rheo_fetch_state, now bigint, taken public.rheo_queued[]) RETURNS public.rheo_fetch_state
    LANGUAGE plpgsql
    AS $$
DECLARE
    progress CONSTANT "rheo_cursors" := state.progress;
    ended    bigint[];
    to_queue "rheo_queued"[];
BEGIN
    WITH judged AS (
        SELECT expired AS event, expired.sequence,
               expired.sequence IN (SELECT one.sequence FROM unnest(taken) one) AS is_taken,
               "rheo_is_ordered_lane"(progress, expired.lane) AND expired.lane IN (SELECT one.lane FROM unnest(taken) one) AS shares_key
        FROM unnest(state.expired) expired
    )
    SELECT array_agg(sequence) FILTER (WHERE is_taken OR shares_key),
           array_agg(event) FILTER (WHERE shares_key AND NOT is_taken),
           array_agg(event) FILTER (WHERE NOT is_taken AND NOT shares_key),
           coalesce(range_agg(int8range(sequence, sequence, '[]')) FILTER (WHERE NOT is_taken AND NOT shares_key), '{}')
    INTO ended, to_queue, state.expired, state.expired_sequences
    FROM judged;
    DELETE FROM "rheo_in_flight" lease WHERE lease.sequence = ANY (ended) AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
    state.progress := "rheo_change_queued"(progress, now, removed => NULL, added => to_queue);
END $$;
CREATE FUNCTION public.rheo_end_leases(INOUT progress public.rheo_cursors, now bigint, ended public.rheo_queued[], to_queue public.rheo_queued[]) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
BEGIN
    DELETE FROM "rheo_in_flight" lease
    WHERE lease.sequence = ANY (ARRAY(SELECT event.sequence FROM unnest(ended) event))
      AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
    progress := "rheo_change_queued"(progress, now, removed => NULL, added => to_queue);
END $$;
CREATE FUNCTION public.rheo_event_problem(id text, key text, type text, metadata jsonb, payload jsonb) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
DECLARE
    problem text := coalesce("rheo_name_problem"('id', id), "rheo_name_problem"('type', nullif(type, '')));
    entry   record;
    bytes   bigint := 0;
BEGIN
    IF octet_length(key) > 1024 THEN
        problem := format('key has %s bytes, the limit is 1024', octet_length(key));
    END IF;
    IF jsonb_typeof(metadata) <> 'object' THEN
        RETURN 'metadata must be a JSON object';
    ELSIF metadata IS NOT NULL THEN
        FOR entry IN SELECT m.key AS name, jsonb_typeof(m.value) AS kind, octet_length(metadata ->> m.key) AS bytes FROM jsonb_each(metadata) m LOOP
            problem := coalesce(problem, "rheo_name_problem"('metadata name', entry.name), CASE
                WHEN entry.kind <> 'string' THEN format('metadata[%s] must be a string', entry.name)
                WHEN entry.bytes > 65536 THEN format('metadata[%s] has %s bytes, the limit is 65536', entry.name, entry.bytes) END);
            bytes := bytes + octet_length(entry.name) + entry.bytes;
        END LOOP;
    END IF;
    RETURN CASE
        WHEN problem IS NOT NULL THEN problem
        WHEN bytes > 65536 THEN format('metadata has %s bytes, the limit is 65536', bytes)
        WHEN octet_length(payload::text) > 1048576 THEN format('payload has %s bytes, the limit is 1048576', octet_length(payload::text))
        WHEN payload @? 'strict $.**{64} ? (@.type() == "array" || @.type() == "object")' THEN 'payload must be JSON: nested deeper than 64 levels'
        WHEN payload @? 'strict $.** ? (@.type() == "number" && @ != 0 && (@.abs() > 1.7976931348623158e308 || @.abs() < 2.5e-324))'
            THEN 'payload must be JSON: number out of range, the limit is that of a float64'
    END;
END $_$;
CREATE FUNCTION public.rheo_events_in_lane(progress public.rheo_cursors, in_lane bigint, from_sequence bigint) RETURNS SETOF public.rheo_queued
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rheo_queued" queued
    WHERE queued.lane = in_lane AND queued.attempts >= 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.sequence
$$;
CREATE FUNCTION public.rheo_expired_leases(progress public.rheo_cursors, now bigint) RETURNS public.rheo_queued[]
    LANGUAGE plpgsql
    AS $$
DECLARE
    strikes_if_alone CONSTANT integer := 4;  -- its process handled nothing else, so this event is the likely cause
    max_strikes      CONSTANT integer := 14; -- what a ledger can store, in case the group is switched back
BEGIN
    RETURN ARRAY(
        SELECT "rheo_queued_row"(progress, locked.sequence, locked.lane, attempts => locked.attempts, is_given_up => locked.is_given_up, reason => locked.reason,
                            strikes => least(locked.strikes + CASE WHEN lease.is_alone THEN strikes_if_alone ELSE 1 END, max_strikes))
        FROM "rheo_leases_in"(progress) lease
        CROSS JOIN LATERAL (
            SELECT * FROM "rheo_in_flight" stored
            WHERE stored.sequence = lease.sequence AND stored.group_id = progress.group_id AND stored.partition = progress.partition
              AND lease.expires <= now
            FOR UPDATE SKIP LOCKED
        ) locked);
END $$;
CREATE TABLE public.rheo_in_flight (
    group_id bigint NOT NULL,
    sequence bigint NOT NULL,
    lane bigint NOT NULL,
    claim bigint NOT NULL,
    expires bigint NOT NULL,
    run_end bigint,
    partition integer NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    strikes integer DEFAULT 0 NOT NULL,
    is_alone boolean DEFAULT false NOT NULL,
    is_held boolean DEFAULT false NOT NULL,
    is_woken boolean DEFAULT false NOT NULL,
    is_given_up boolean DEFAULT false NOT NULL,
    consumer text NOT NULL,
    reason text DEFAULT ''::text NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', autovacuum_vacuum_cost_delay='0', vacuum_truncate='false');
CREATE FUNCTION public.rheo_explain_refusals(of_group bigint, in_partition integer, sequences bigint[], claims bigint[], ended public.rheo_in_flight[]) RETURNS TABLE(refused bigint, refused_claim bigint, problem text)
    LANGUAGE plpgsql
    AS $$
BEGIN
    -- An interrupted call may have ended the leases, and no standby has that yet. A lock is the smallest write, and makes the commit wait for a standby;
    -- see TestRepeatedCallsWaitForTheStandby. A group that is being deleted has no name; "|| ''" keeps that test from using the index on names.
    PERFORM FROM "rheo_groups" g WHERE g.id = of_group AND g.name || '' IS NOT NULL AND g.in_rows FOR KEY SHARE SKIP LOCKED;
    IF NOT EXISTS (SELECT FROM "rheo_find_cursor"(of_group, in_partition)) THEN
        RETURN QUERY VALUES (0::bigint, 0::bigint, 'no cursor');
        RETURN;
    END IF;
    RETURN QUERY
    SELECT unsettled.sequence, unsettled.claim,
           CASE WHEN lease.claim IS DISTINCT FROM unsettled.claim THEN 'lost' WHEN lease.is_given_up THEN 'given up' ELSE 'early' END
    FROM (SELECT * FROM unnest(sequences, claims) EXCEPT SELECT settled.sequence, settled.claim FROM unnest(ended) settled) AS unsettled(sequence, claim)
    LEFT JOIN LATERAL "rheo_find_lease"(of_group, in_partition, unsettled.sequence) lease ON true;
END $$;
CREATE FUNCTION public.rheo_fetch_events(of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint, channel text, notification text, OUT now bigint, OUT config text, OUT new_hash bigint, OUT has_staged boolean, OUT skipped bigint, OUT missed bigint, OUT deleted bigint, OUT key_waits boolean, OUT suspect_due boolean, OUT dead text, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    report record;
BEGIN
    has_staged := "rheo_has_pending"((SELECT g.stream_id FROM "rheo_groups" g WHERE g.id = of_group));
    report := "rheo_lease_events"(of_group, partitions, config_hash, request_json, duration);
    IF report.is_in_rows THEN
        now := "rheo_store_time"((request_json ->> 'now')::bigint);
    END IF;
    config := report.new_config;
    new_hash := report.new_hash;
    skipped := report.skipped + report.must_repeat::integer;
    missed := report.missed;
    deleted := report.deleted;
    key_waits := report.key_waits;
    suspect_due := report.suspect_due;
    dead := report.dead;
    left_over := report.left_over;
    visited := report.visited;
    last_sequences := report.last_sequences;
    IF notification <> '' AND left_over = 0 AND (report.leased > 0 OR (skipped > 0 AND NOT key_waits)) THEN
        PERFORM pg_notify(channel, notification);
    END IF;
END $$;
CREATE FUNCTION public.rheo_fetch_partition(INOUT state public.rheo_fetch_state, request public.rheo_fetch_request) RETURNS public.rheo_fetch_state
    LANGUAGE plpgsql
    AS $$
DECLARE
    max_queued_at_once CONSTANT integer := 5000;
    before             CONSTANT "rheo_cursors" := state.progress;
    remaining_before   CONSTANT integer := state.remaining;
BEGIN
    -- 1. Adapt the queues to a new ordering. Until all follow it, nothing may be leased.
    IF "rheo_needs_reorder"(before, request.ordering) THEN
        state.progress := "rheo_reorder_queues"(state.progress, request.now, request.ordering = 'key');
        IF "rheo_needs_reorder"(state.progress, request.ordering) THEN
            state.skipped := state.skipped + 1;
            PERFORM "rheo_save_cursor"(state.progress);
            RETURN;
        END IF;
    END IF;
    -- 2. Collect the expired leases. The sweep makes the time of the first expiry exact, so it often shows that there are none.
    state.expired := NULL;
    state.expired_sequences := '{}';
    state.is_cut_short := false;
    IF "rheo_needs_sweep"(before, request.now) THEN
        state.progress := "rheo_sweep_leases"(state.progress);
        IF "rheo_needs_sweep"(state.progress, request.now) THEN
            SELECT array_agg(event), coalesce(range_agg(int8range(event.sequence, event.sequence, '[]')), '{}') INTO state.expired, state.expired_sequences
            FROM unnest("rheo_expired_leases"(state.progress, request.now)) event;
        END IF;
    END IF;
    -- 3. With rate limits (store.Turns), put new events into the queues of their keys, and postpone the keys that are over their rate.
    IF "rheo_has_rate_limits"(request) AND (state.progress).cursor < state.last_sequence AND request.turn_new > 0 THEN
        state := "rheo_take_new"(state, request, max_read => least(request.turn_new, max_queued_at_once)::integer, max_leased => 0);
        state.skipped := state.skipped + ((state.progress).cursor < state.last_sequence)::integer;
    END IF;
    IF request.closed IS NOT NULL AND "rheo_has_due_queue"(state.progress, request.now) THEN
        state.progress := "rheo_close_queues"(state.progress, request.now, request.closed);
    END IF;
    -- 4. Lease events.
    IF request.ordering <> 'partition' THEN
        IF "rheo_spares_half"(state.progress, request) THEN -- the claim is random, so an odd remainder goes to either half
            state := "rheo_lease_next"(state, request, (state.remaining + (request.claim & 1)::integer) / 2, with_delayed => false);
        END IF;
        state := "rheo_lease_next"(state, request, state.remaining, with_delayed => true);
    ELSIF NOT EXISTS (SELECT FROM "rheo_leases_in"(state.progress) lease WHERE NOT state.expired_sequences @> lease.sequence) THEN -- no lease is valid
        state := "rheo_lease_next"(state, request, state.remaining, with_delayed => true);
    END IF;
    -- A queue that is still due may wait for a lease of its key. Then the consumer must fetch again when it has finished an event.
    state.key_waits := state.key_waits OR ("rheo_keys_can_block"(state.progress, request) AND "rheo_has_due_queue"(state.progress, request.now));
    -- 5. Save the cursor. Progress without a lease schedules a sweep, too, because that updates the summary for earlier releases; see write_stand_in.
    IF state.remaining < remaining_before OR (state.progress).cursor > before.cursor OR (state.progress).queued_count < before.queued_count THEN
        state.progress.sweep_at := least((state.progress).sweep_at, request.expires);
        PERFORM "rheo_save_cursor"(state.progress);
    ELSIF state.progress IS DISTINCT FROM before THEN
        PERFORM "rheo_save_cursor"(state.progress);
    END IF;
END $$;
CREATE FUNCTION public.rheo_fetched_events(of_stream bigint, with_claim bigint) RETURNS TABLE(sequence bigint, ts timestamp with time zone, partition integer, id text, key text, type text, metadata jsonb, payload jsonb, attempts integer, reason text, expires bigint, is_held boolean, is_woken boolean)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY
    SELECT event.sequence, event.ts, event.partition, event.id COLLATE "default", event.key COLLATE "default", event.type COLLATE "default",
           event.metadata, event.payload, run.attempts, run.reason, run.expires, run.is_held, run.is_woken
    FROM (SELECT * FROM "rheo_in_flight" lease WHERE lease.claim = with_claim AND lease.run_end >= 0 ORDER BY lease.partition, lease.sequence OFFSET 0) run
    CROSS JOIN LATERAL (
        (SELECT kept.sequence, kept.ts, kept.partition, kept.id, kept.key, kept.type, kept.metadata, kept.payload FROM "rheo_kept" kept
         WHERE kept.stream_id = of_stream AND kept.partition = run.partition AND kept.sequence BETWEEN run.sequence AND run.run_end
         ORDER BY kept.sequence)
        UNION ALL
        (SELECT log.sequence, log.ts, log.partition, log.id, log.key, log.type, log.metadata, log.payload FROM "rheo_events" log
         WHERE log.stream_id = of_stream AND log.partition = run.partition AND log.sequence BETWEEN run.sequence AND run.run_end AND log.payload IS NOT NULL
         ORDER BY log.sequence)
        OFFSET 0
    ) event;
END $$;
CREATE FUNCTION public.rheo_few_events() RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT 64
$$;
CREATE FUNCTION public.rheo_find_blocked(progress public.rheo_cursors, request public.rheo_fetch_request, sequences bigint[], lanes bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    -- Usually no key is busy, and a much smaller plan shows that. For its conditions, see leases_in_lane.
    IF progress.queued_count = 0 AND request.max_per_key IS NULL THEN
        PERFORM FROM "rheo_in_flight" lease WHERE lease.lane = ANY (lanes) AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor
        UNION ALL
        SELECT FROM "rheo_renewals" renewal WHERE renewal.lane = ANY (lanes) AND renewal.lane >= 0 AND renewal.expires >= progress.sweep_at
        LIMIT 1;
        IF NOT FOUND THEN
            RETURN '{}';
        END IF;
    END IF;
    RETURN ARRAY(
        SELECT unnest(per_key.sequences[1 + CASE -- how many of the key's events are not blocked
            WHEN progress.has_key_order AND progress.queued_count > 0 AND EXISTS (SELECT FROM "rheo_find_queue"(progress, per_key.lane)) THEN 0
            ELSE greatest(allowed.room, 0) END:])
        FROM (
            SELECT event.lane, array_agg(event.sequence ORDER BY event.sequence) AS sequences FROM unnest(sequences, lanes) AS event(sequence, lane)
            WHERE event.lane >= 0 GROUP BY event.lane
        ) per_key
        CROSS JOIN LATERAL "rheo_lane_room"(progress, request, per_key.lane, expired_sequences => '{}') allowed);
END $$;
CREATE FUNCTION public.rheo_find_conflict(of_stream bigint, partitions integer[], ids text[], keys text[], types text[], payloads text[]) RETURNS TABLE(in_partition integer, with_id text)
    LANGUAGE sql STABLE
    SET search_path TO 'public', 'pg_temp'
    AS $$
    SELECT i.partition, i.id FROM unnest(partitions, ids, keys, types, payloads) AS i(partition, id, key, type, payload)
    WHERE "rheo_has_conflict"(of_stream, i.partition, i.id, i.key, i.type, i.payload::jsonb) LIMIT 1
$$;
CREATE FUNCTION public.rheo_find_cursor(of_group bigint, in_partition integer) RETURNS SETOF public.rheo_cursors
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rheo_cursors" stored
    WHERE stored.group_id = of_group AND stored.partition BETWEEN in_partition AND in_partition ORDER BY stored.partition DESC LIMIT 1
$$;
CREATE FUNCTION public.rheo_find_early(of_group bigint, in_partition integer, sequences bigint[], claims bigint[], afters bigint[], outcomes text[]) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    item     record;
    early    bigint[] := '{}';
    finished int8multirange := '{}'; -- by this request
BEGIN
    FOR item IN
        SELECT settlement.sequence, settlement.after, coalesce(settlement.outcome, 'acknowledge') AS outcome, lease.is_given_up
        FROM unnest(sequences, claims, afters, outcomes) AS settlement(sequence, claim, after, outcome)
        CROSS JOIN LATERAL "rheo_find_lease"(of_group, in_partition, settlement.sequence) lease
        WHERE lease.claim = settlement.claim
    LOOP
        IF item.is_given_up THEN
            CONTINUE WHEN item.outcome = 'acknowledge';
        ELSIF item.after <> 0 AND NOT finished @> item.after AND "rheo_is_open"(of_group, in_partition, item.after) THEN
            early := early || item.sequence;
            CONTINUE;
        END IF;
        IF item.is_given_up OR item.outcome IN ('acknowledge', 'reject') THEN
            finished := finished + int8multirange(int8range(item.sequence, item.sequence, '[]'));
        END IF;
    END LOOP;
    RETURN early;
END $$;
CREATE FUNCTION public.rheo_find_expired(INOUT progress public.rheo_cursors, request public.rheo_fetch_request, wanted integer, OUT events public.rheo_queued[], OUT has_more boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    are_many CONSTANT boolean := request.ordering <> 'partition' AND EXISTS (
        SELECT FROM "rheo_leases_in"(progress) lease WHERE lease.expires <= request.now OFFSET greatest(wanted, "rheo_few_events"()));
    queues_suspects CONSTANT boolean := are_many AND request.for_suspect;
BEGIN
    events := ARRAY(
        SELECT event FROM "rheo_leases_in"(progress) lease CROSS JOIN LATERAL "rheo_lock_expired"(progress, lease.sequence, request.now) event
        WHERE lease.expires <= request.now AND (NOT queues_suspects OR lease.strikes > 0 OR lease.is_alone)
        LIMIT CASE WHEN are_many AND NOT queues_suspects THEN wanted END);
    IF are_many AND progress.has_key_order THEN
        events := events || ARRAY(
            SELECT event FROM (SELECT listed.lane FROM unnest(events) listed GROUP BY listed.lane) keys
            CROSS JOIN LATERAL "rheo_leases_in_lane"(progress, keys.lane) lease
            CROSS JOIN LATERAL "rheo_lock_expired"(progress, lease.sequence, request.now) event
            WHERE lease.sequence NOT IN (SELECT listed.sequence FROM unnest(events) listed));
    END IF;
    IF queues_suspects THEN
        progress := "rheo_end_leases"(progress, request.now, ended => events, to_queue => events);
        events := NULL;
    END IF;
    events := nullif(events, '{}');
    has_more := are_many AND events IS NOT NULL;
END $$;
CREATE FUNCTION public.rheo_find_expiry_floor(progress public.rheo_cursors) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN (
        SELECT lease.expires FROM "rheo_in_flight" lease
        WHERE lease.group_id = progress.group_id AND lease.partition = progress.partition
          AND lease.expires >= 0 AND lease.expires >= progress.expiry_floor -- ">= 0" selects the partial index
          AND (SELECT renewal.lane FROM "rheo_find_renewal"(progress, lease.sequence, lease.claim) renewal) IS NULL
        ORDER BY lease.expires LIMIT 1);
END $$;
CREATE FUNCTION public.rheo_find_ids(of_stream bigint, events jsonb) RETURNS json
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN (
        SELECT coalesce(json_agg(f), 'null')
        FROM jsonb_to_recordset(events) AS i(partition integer, id text)
        CROSS JOIN LATERAL (
            (SELECT e.partition, e.sequence, e.id, e.key, e.type, e.metadata, e.payload::text, (extract(epoch FROM e.ts) * 1000000)::bigint AS micros
             FROM "rheo_events" e WHERE e.stream_id = of_stream AND e.partition = i.partition AND e.id BETWEEN i.id AND i.id ORDER BY e.id LIMIT 1)
            UNION ALL
            (SELECT w.partition, -1, w.id, w.key, w.type, w.metadata, w.payload::text, (extract(epoch FROM w.ts) * 1000000)::bigint
             FROM "rheo_pending" w WHERE w.stream_id = of_stream AND w.partition = i.partition AND w.id BETWEEN i.id AND i.id AND NOT w.new_id
             ORDER BY w.id LIMIT 1)
            LIMIT 1
        ) f);
END $$;
CREATE FUNCTION public.rheo_find_lease(of_group bigint, in_partition integer, with_sequence bigint) RETURNS SETOF public.rheo_in_flight
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rheo_in_flight" lease WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition LIMIT 1
$$;
CREATE FUNCTION public.rheo_find_partition(of_stream bigint, in_partition integer) RETURNS TABLE(first_sequence bigint, last_sequence bigint)
    LANGUAGE sql STABLE
    AS $$
    SELECT log.first, log.high FROM "rheo_partitions" log
    WHERE log.stream_id = of_stream AND log.partition BETWEEN in_partition AND in_partition ORDER BY log.partition DESC LIMIT 1
$$;
CREATE FUNCTION public.rheo_find_queue(progress public.rheo_cursors, in_lane bigint) RETURNS SETOF public.rheo_queues
    LANGUAGE sql STABLE
    AS $$
    SELECT queue.*
    FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
    CROSS JOIN LATERAL (
        SELECT * FROM "rheo_queues" stored
        WHERE stored.group_id = progress.group_id AND stored.partition = progress.partition AND stored.lane = in_lane
          AND stored.is_delayed = kind.is_delayed AND stored.turn >= kind.first_turn
        LIMIT 1
    ) queue
    LIMIT 1
$$;
CREATE TABLE public.rheo_renewals (
    group_id bigint NOT NULL,
    sequence bigint NOT NULL,
    claim bigint NOT NULL,
    expires bigint NOT NULL,
    partition integer NOT NULL,
    is_alone boolean NOT NULL,
    lane bigint
)
WITH (fillfactor='50', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', vacuum_truncate='false');
CREATE FUNCTION public.rheo_find_renewal(progress public.rheo_cursors, with_sequence bigint, with_claim bigint) RETURNS SETOF public.rheo_renewals
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rheo_renewals" renewal
    WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition
      AND renewal.sequence BETWEEN with_sequence AND with_sequence AND renewal.claim = with_claim
    ORDER BY renewal.sequence DESC LIMIT 1
$$;
CREATE FUNCTION public.rheo_find_repeated(of_stream bigint, with_key text, with_name text, with_id text, with_due timestamp with time zone, with_type text, with_metadata jsonb, with_payload jsonb) RETURNS text
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'serializable' THEN
        RETURN NULL;
    END IF;
    RETURN (
        SELECT w.id FROM "rheo_scheduled" w
        WHERE w.stream_id = of_stream AND w.key = with_key AND w.name = with_name AND w.xmin = xid(pg_current_xact_id_if_assigned())
          AND w.id = coalesce(with_id, w.version) AND w.ts IS NULL
          AND (w.due, w.type, w.metadata, w.payload::text) IS NOT DISTINCT FROM (with_due, with_type, with_metadata, with_payload::text));
END $$;
CREATE FUNCTION public.rheo_finish_erased() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    test_time CONSTANT bigint := nullif(current_setting('rheo.test_time', true), '')::bigint;
    part      record;
    progress  "rheo_cursors";
BEGIN
    PERFORM set_config('rheo.is_erasing', 'on', true);
    FOR part IN
        SELECT g.id AS group_id, erased.partition, erased.sequences
        FROM (
            SELECT event.stream_id, event.partition, array_agg(event.sequence) AS sequences FROM changed event
            WHERE TG_OP = 'DELETE' OR event.payload IS NULL GROUP BY event.stream_id, event.partition
        ) erased
        CROSS JOIN LATERAL (SELECT g.id FROM "rheo_groups" g WHERE g.stream_id = erased.stream_id AND g.in_rows OFFSET 0) g
        ORDER BY erased.partition, g.id
    LOOP
        progress := "rheo_lock_cursor"(part.group_id, part.partition, may_wait => true);
        CONTINUE WHEN progress.group_id IS NULL; -- the group has no cursor any more
        DELETE FROM "rheo_in_flight" lease WHERE lease.sequence = ANY (part.sequences) AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
        IF progress.queued_count > 0 THEN
            PERFORM "rheo_save_cursor"("rheo_change_queued"(progress, "rheo_store_time"(test_time), removed => part.sequences, added => NULL));
        END IF;
    END LOOP;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_freeze_rows(of_group bigint, in_partition integer) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    progress CONSTANT "rheo_cursors" := "rheo_lock_cursor"(of_group, in_partition, may_wait => true);
BEGIN
    PERFORM FROM "rheo_in_flight" lease
    WHERE lease.sequence = ANY (ARRAY(SELECT listed.sequence FROM "rheo_leases_in"(progress) listed)) AND lease.group_id = of_group AND lease.partition = in_partition
    FOR UPDATE;
    UPDATE "rheo_ledgers" summary SET stand_in = NULL WHERE summary.group_id = of_group AND summary.partition = in_partition;
    RETURN progress;
END $$;
CREATE FUNCTION public.rheo_give_up_leases(progress public.rheo_cursors, now bigint, ranges int8multirange) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
    selected bigint[];
    expired  bigint[];
    dead     "rheo_queued"[];
    flagged  bigint;
BEGIN
    SELECT array_agg(lease.sequence), array_agg(lease.sequence) FILTER (WHERE lease.expires <= now) INTO selected, expired
    FROM "rheo_leases_in"(progress) lease WHERE ranges @> lease.sequence;
    -- One statement locks both kinds, because the DELETE and the UPDATE together would not lock in ascending order.
    PERFORM FROM "rheo_in_flight" lease
    WHERE lease.sequence = ANY (selected) AND lease.group_id = progress.group_id AND lease.partition = progress.partition FOR UPDATE;
    WITH ended AS (
        DELETE FROM "rheo_in_flight" lease WHERE lease.sequence = ANY (expired) AND lease.group_id = progress.group_id AND lease.partition = progress.partition
        RETURNING lease.*
    )
    SELECT array_agg("rheo_queued_row"(progress, ended.sequence, ended.lane, attempts => ended.attempts, is_given_up => true, reason => 'given up by hand'))
    INTO dead FROM ended;
    PERFORM "rheo_add_dead_letters"(now, dead);
    UPDATE "rheo_in_flight" lease SET is_given_up = true
    WHERE lease.sequence = ANY (selected) AND lease.group_id = progress.group_id AND lease.partition = progress.partition AND NOT lease.is_given_up;
    GET DIAGNOSTICS flagged = ROW_COUNT;
    RETURN flagged + coalesce(cardinality(dead), 0);
END $$;
CREATE FUNCTION public.rheo_guard_stand_in() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF current_setting('rheo.is_erasing', true) = 'on' OR (NEW.ledger = OLD.ledger AND NEW.taken = OLD.taken) THEN
        RETURN NULL;
    END IF;
    RAISE EXCEPTION 'the group keeps its progress in rows, which this release of Rheo cannot change; nothing is damaged. '
        'Upgrade this program, or switch the group back with "rheo switch ledgers"'
    USING ERRCODE = 'P0R01';
END $$;
CREATE FUNCTION public.rheo_has_conflict(of_stream bigint, in_partition integer, with_id text, with_key text, with_type text, with_payload jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN coalesce(
        (SELECT e.payload IS NOT NULL AND (e.key, e.type, e.payload) <> (with_key, with_type, with_payload) FROM "rheo_events" e
         WHERE e.stream_id = of_stream AND e.partition = in_partition AND e.id BETWEEN with_id AND with_id ORDER BY e.id LIMIT 1),
        (SELECT true FROM "rheo_pending" w
         WHERE w.stream_id = of_stream AND w.partition = in_partition AND w.id BETWEEN with_id AND with_id AND NOT w.new_id
           AND (w.key, w.type, w.payload) <> (with_key, with_type, with_payload) ORDER BY w.id LIMIT 1),
        false);
END $$;
CREATE FUNCTION public.rheo_has_due_open(of_stream bigint, of_group bigint, ordering text, partition_count integer, now bigint) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    partitions CONSTANT integer[] := ARRAY(SELECT generate_series(0, partition_count - 1)); -- as an argument, this would make each call plan anew
BEGIN
    RETURN EXISTS (
        SELECT FROM "rheo_cursors_with_work"(of_stream, of_group, ordering, partitions, now, until => now) listed
        WHERE "rheo_has_events"(listed.progress, 0, ordering, now) OR ("rheo_needs_sweep"(listed.progress, now) AND "rheo_has_leases"(listed.progress)));
END $$;
CREATE FUNCTION public.rheo_has_due_queue(progress public.rheo_cursors, until bigint) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT progress.first_ready_turn IS NOT NULL OR (progress.first_delayed_turn <= until) IS TRUE
$$;
CREATE FUNCTION public.rheo_has_events(progress public.rheo_cursors, last_sequence bigint, ordering text, until bigint) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT (progress.cursor < last_sequence
            OR "rheo_has_due_queue"(progress, until)
            OR (progress.queued_count > 0 AND "rheo_needs_reorder"(progress, ordering))) IS TRUE
$$;
CREATE FUNCTION public.rheo_has_lease(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    seen "rheo_ledgers";
BEGIN
    SELECT * INTO seen FROM "rheo_ledgers" l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF seen.leases @> (((seen.version # with_claim) >> 2) + with_sequence) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM "rheo_ledger_runs"(("rheo_split_ledger"(seen.ledger)).runs) r
        WHERE with_sequence BETWEEN r.from_sequence AND r.to_sequence AND r.claim = lpad(to_hex(with_claim), 16, '0'));
END $$;
CREATE FUNCTION public.rheo_has_leases(progress public.rheo_cursors) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rheo_leases_in"(progress));
END $$;
CREATE FUNCTION public.rheo_has_pending(of_stream bigint) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    PERFORM FROM "rheo_pending" w
    WHERE w.stream_id = of_stream
      AND w.serial > coalesce((SELECT CASE WHEN m.xmin = xid(m.writer) THEN m.through END
                               FROM "rheo_moved" m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1), 0)
    ORDER BY w.serial LIMIT 1;
    RETURN FOUND;
END $$;
CREATE FUNCTION public.rheo_has_rate_limits(request public.rheo_fetch_request) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT request.turn_per_key IS NOT NULL
$$;
CREATE FUNCTION public.rheo_has_survivor(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    INSERT INTO "rheo_survivors" (group_id, partition, sequence, claim) VALUES (of_group, in_partition, with_sequence, with_claim);
    RAISE no_data_found; -- takes the row back
EXCEPTION
    WHEN unique_violation THEN RETURN true;
    WHEN no_data_found THEN RETURN false;
END $$;
CREATE FUNCTION public.rheo_instant(micros bigint) RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE STRICT
    AS $$
    SELECT timestamptz 'epoch' + (micros / 1000000) * interval '1 second' + (micros % 1000000) * interval '1 microsecond'
$$;
CREATE FUNCTION public.rheo_is_due(of_stream bigint, of_group bigint, ordering text, partition_count integer, now bigint) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    partitions CONSTANT integer[] := ARRAY(SELECT generate_series(0, partition_count - 1)); -- as an argument, this would make each call plan anew
BEGIN
    RETURN EXISTS (
        SELECT FROM "rheo_cursors_with_work"(of_stream, of_group, ordering, partitions, now, until => now) listed
        WHERE "rheo_has_events"(listed.progress, listed.last_sequence, ordering, now) OR "rheo_has_leases"(listed.progress));
END $$;
CREATE FUNCTION public.rheo_is_early(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint, after_sequence bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    leases int8multirange;
    base   bigint;
BEGIN
    IF "rheo_may_have_note"(of_group, in_partition, after_sequence, with_claim) THEN
        RETURN false;
    END IF;
    SELECT l.leases, (l.version # with_claim) >> 2 INTO leases, base FROM "rheo_ledgers" l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF leases @> (base + with_sequence) THEN -- the column is up to date, so the ledger need not be decoded; see has_lease
        RETURN leases @> (base + after_sequence);
    END IF;
    RETURN "rheo_has_lease"(of_group, in_partition, after_sequence, with_claim);
END $$;
CREATE FUNCTION public.rheo_is_live(progress public.rheo_cursors, log_end bigint, request public.rheo_fetch_request, wanted integer) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT progress.queued_count = 0 AND log_end - progress.cursor BETWEEN 1 AND least(wanted, 16)
       AND NOT ("rheo_needs_reorder"(progress, request.ordering) OR request.for_suspect OR "rheo_has_rate_limits"(request)
                OR request.ordering = 'partition' OR request.max_per_key IS NOT NULL OR request.conditions IS NOT NULL)
$$;
CREATE FUNCTION public.rheo_is_open(of_group bigint, in_partition integer, with_sequence bigint) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM "rheo_in_flight" lease WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition)
        OR EXISTS (SELECT FROM "rheo_queued" queued WHERE queued.group_id = of_group AND queued.partition = in_partition AND queued.sequence = with_sequence);
END $$;
CREATE FUNCTION public.rheo_is_ordered_lane(progress public.rheo_cursors, lane bigint) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT progress.has_key_order AND lane >= 0
$$;
CREATE FUNCTION public.rheo_is_round_robin(queued_count bigint, request public.rheo_fetch_request) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT queued_count > "rheo_few_events"() OR "rheo_has_rate_limits"(request)
$$;
CREATE FUNCTION public.rheo_is_untaken(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    seen bigint;
BEGIN
    SELECT l.taken INTO seen FROM "rheo_ledgers" l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    RETURN "rheo_has_survivor"(of_group, in_partition, 0, seen) OR "rheo_has_survivor"(of_group, in_partition, with_sequence, with_claim);
END $$;
CREATE FUNCTION public.rheo_keys_can_block(progress public.rheo_cursors, request public.rheo_fetch_request) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT progress.has_key_order OR request.max_per_key IS NOT NULL
$$;
CREATE FUNCTION public.rheo_lane_of(of_group bigint, in_partition integer, key text) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT CASE WHEN key <> '' THEN hashtextextended(key COLLATE "C", of_group * 1024 + in_partition) & 9223372036854775807 -- clears the sign
                ELSE -1 - (of_group * 1024 + in_partition) END
$$;
CREATE FUNCTION public.rheo_lane_room(progress public.rheo_cursors, request public.rheo_fetch_request, in_lane bigint, expired_sequences int8multirange) RETURNS TABLE(room bigint)
    LANGUAGE sql STABLE
    AS $$
    SELECT CASE WHEN in_lane < 0 THEN request.max_events
                WHEN progress.has_key_order AND bool_or(lease.claim <> request.claim OR (lease.is_held AND NOT lease.is_woken)) THEN 0
                ELSE least( -- a limit that the request does not have is null, and is ignored
                    request.max_events,
                    request.max_per_key - count(*),
                    request.turn_per_key - count(*) FILTER (WHERE lease.claim = request.claim)) END
    FROM "rheo_leases_in_lane"(progress, in_lane) lease
    WHERE ("rheo_keys_can_block"(progress, request) OR "rheo_has_rate_limits"(request)) -- otherwise no lease needs to be read
      AND NOT expired_sequences @> lease.sequence
$$;
CREATE FUNCTION public.rheo_lease_events(of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint, OUT is_in_rows boolean, OUT new_config text, OUT new_hash bigint, OUT leased integer, OUT must_repeat boolean, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[], OUT skipped bigint, OUT missed bigint, OUT deleted bigint, OUT key_waits boolean, OUT suspect_due boolean, OUT dead text) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $_$
DECLARE
    request       "rheo_fetch_request" := jsonb_populate_record(NULL::"rheo_fetch_request", request_json);
    test_time     CONSTANT bigint := request.now;
    lock_seed     CONSTANT bigint := $n$"rheo_cursors"$n$::regclass::bigint << 16; -- a copy of the schema has the same group IDs
    settings      jsonb;
    work          record;
    progress      "rheo_cursors";
    last_sequence bigint;
    may_wait      boolean;
    has_waited    boolean := false;
    deadline      timestamptz; -- for passing events that the filter excludes
    shortcut      record;
    part          record;
    dead_events   "rheo_queued"[];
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
        PERFORM FROM "rheo_cursors" WHERE false FOR UPDATE;
    END IF;
    -- The usual fetch has one partition with a few new events, and nobody else at its cursor. It locks that first, so
    -- one look at the settings suffices: they are newer than the lock and than each event that it passes.
    IF cardinality(partitions) = 1 THEN
        SELECT stored AS progress, log.last_sequence INTO work
        FROM "rheo_cursors" stored, "rheo_find_partition"(request.stream_id, partitions[1]) log
        WHERE stored.group_id + 0 = of_group AND stored.partition + 0 = partitions[1] AND stored.ctid = ( -- see save_cursor
            SELECT newest.ctid FROM "rheo_cursors" newest
            WHERE newest.group_id = of_group AND newest.partition BETWEEN partitions[1] AND partitions[1]
            ORDER BY newest.partition DESC LIMIT 1)
          AND CASE WHEN "rheo_is_live"(stored, log.last_sequence, request, request.max_events)
                   THEN pg_try_advisory_xact_lock(hashint8extended(of_group, lock_seed + stored.partition)) END
        FOR UPDATE OF stored SKIP LOCKED;
        IF FOUND THEN
            last_sequence := work.last_sequence;
            ignored := set_config('synchronous_commit', 'off', true);
        END IF;
    END IF;
    -- A group that is being deleted has no name. "|| ''" keeps that test from using the index on names.
    SELECT g.config, g.stream_id INTO settings, request.stream_id FROM "rheo_groups" g
    WHERE g.id = of_group AND g.name || '' IS NOT NULL AND g.in_rows;
    is_in_rows := FOUND;
    new_hash := jsonb_hash_extended(settings, 0);
    IF NOT is_in_rows OR new_hash IS DISTINCT FROM config_hash THEN
        new_config := settings;
        RETURN;
    END IF;
    request.now := "rheo_store_time"(test_time);
    IF (settings ->> 'paused_until')::bigint > request.now THEN
        RETURN;
    END IF;
    IF last_sequence IS NOT NULL THEN
        shortcut := "rheo_lease_live"(work.progress, last_sequence, request, request.now + duration);
        IF shortcut.leased IS NOT NULL THEN
            leased := shortcut.leased;
            skipped := shortcut.skipped;
            visited := partitions;
            last_sequences := ARRAY[last_sequence];
            RETURN;
        END IF;
    END IF;
    FOR work IN
        SELECT * FROM "rheo_cursors_with_work"(request.stream_id, of_group, request.ordering, partitions, request.now, "rheo_due_by"(request))
    LOOP
        progress := work.progress;
        last_sequence := work.last_sequence;
        visited := visited || progress.partition;
        last_sequences := last_sequences || last_sequence;
        -- A fetch of no events is never full: it queues events for rate limits.
        IF (leased > 0 AND leased = request.max_events) OR (skipped > "rheo_few_events"() AND clock_timestamp() > deadline) THEN
            left_over := left_over + greatest(last_sequence - progress.cursor, 1);
            EXIT;
        END IF;
        IF progress.cursor >= last_sequence AND "rheo_waits_for_keys"(progress, last_sequence, request) THEN
            key_waits := true;
            CONTINUE;
        END IF;
        -- One append can wake many processes, and most come too late. If they waited for the cursor's row, each change
        -- would wake them all, and each would write. So they wait for an advisory lock, and then look again.
        may_wait := NOT has_waited;
        has_waited := true;
        IF may_wait AND NOT pg_try_advisory_xact_lock(hashint8extended(of_group, lock_seed + progress.partition)) THEN
            PERFORM pg_advisory_xact_lock(hashint8extended(of_group, lock_seed + progress.partition));
            request.now := "rheo_store_time"(test_time);
            SELECT * INTO work FROM "rheo_cursors_with_work"(
                request.stream_id, of_group, request.ordering, ARRAY[progress.partition], request.now, "rheo_due_by"(request));
            CONTINUE WHEN NOT FOUND;
            last_sequence := work.last_sequence;
            IF "rheo_waits_for_keys"(work.progress, last_sequence, request) THEN
                key_waits := true;
                CONTINUE;
            END IF;
        END IF;
        progress := "rheo_lock_cursor"(of_group, progress.partition, may_wait);
        IF progress.group_id IS NULL THEN -- somebody else has the lock, and may leave events
            must_repeat := must_repeat OR leased = 0;
            left_over := left_over + 1;
            CONTINUE;
        END IF;
        IF request.expires IS NULL THEN -- leases begin with the first lock, so that the wait does not shorten them
            request.now := "rheo_store_time"(test_time);
            request.expires := request.now + duration;
            deadline := CASE WHEN test_time IS NULL THEN clock_timestamp() + interval '100 ms' END;
            ignored := set_config('synchronous_commit', 'off', true); -- a lost lease costs only another delivery
        END IF;
        IF "rheo_is_live"(progress, last_sequence, request, request.max_events - leased) THEN
            shortcut := "rheo_lease_live"(progress, last_sequence, request, request.expires);
            IF shortcut.leased IS NOT NULL THEN
                leased := leased + shortcut.leased;
                skipped := skipped + shortcut.skipped;
                CONTINUE;
            END IF;
        END IF;
        part := "rheo_lease_in_partition"(progress, last_sequence, request, request.max_events - leased, deadline);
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
        PERFORM FROM "rheo_groups" g
        WHERE g.id = of_group AND (g.config = settings OR g.config - ARRAY['holds', 'announced'] = settings - ARRAY['holds', 'announced']);
        IF NOT FOUND THEN
            RAISE 'the settings of the group have changed during the fetch' USING ERRCODE = 'serialization_failure';
        END IF;
    END IF;
    IF dead_events IS NOT NULL THEN
        dead := "rheo_describe_dead"(dead_events);
    END IF;
END $_$;
CREATE FUNCTION public.rheo_lease_from_log(INOUT progress public.rheo_cursors, request public.rheo_fetch_request, wanted integer, deadline timestamp with time zone, OUT leased integer, OUT deleted bigint, OUT last_sequence bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    max_passed CONSTANT integer := 10000;
    stop_at    CONSTANT bigint := progress.cursor + max_passed;
    -- If some events may have to wait for their key, it reads more than it needs.
    page_size  integer := wanted * CASE WHEN "rheo_keys_can_block"(progress, request) THEN 2 ELSE 1 END;
    page       record;
BEGIN
    leased := 0;
    deleted := 0;
    LOOP
        page := "rheo_lease_page"(progress, request, deadline, max_read => page_size, max_leased => wanted - leased);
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
CREATE FUNCTION public.rheo_lease_in_partition(before public.rheo_cursors, last_sequence bigint, request public.rheo_fetch_request, wanted integer, deadline timestamp with time zone, OUT leased integer, OUT must_repeat boolean, OUT left_over bigint, OUT skipped bigint, OUT missed bigint, OUT deleted bigint, OUT key_waits boolean, OUT suspect_due boolean, OUT dead public.rheo_queued[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    long_queue     CONSTANT integer := 16;   -- queues count as long from this average number of events
    max_examined   CONSTANT integer := 4000; -- with more queued events, counting their keys would cost too much
    progress       "rheo_cursors" := before;
    expired        "rheo_queued"[];       -- the events of expired leases that it may still take over, or null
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
    IF "rheo_needs_reorder"(progress, request.ordering) THEN
        progress := "rheo_reorder_queues"(progress, request.now, request.ordering = 'key');
        IF "rheo_needs_reorder"(progress, request.ordering) THEN
            must_repeat := true;
            left_over := greatest(last_sequence - progress.cursor, 1);
            PERFORM "rheo_save_cursor"(progress);
            RETURN;
        END IF;
    END IF;
    -- 2. Find expired leases. The sweep makes the time of the first expiry exact, and often shows that there are none.
    IF "rheo_needs_sweep"(progress, request.now) THEN
        progress := "rheo_sweep_leases"(progress);
        has_expired := "rheo_needs_sweep"(progress, request.now);
        IF has_expired THEN
            expired_page := "rheo_find_expired"(progress, request, wanted);
            progress := expired_page.progress;
            expired := expired_page.events;
            has_more_open := expired_page.has_more;
        ELSE
            PERFORM "rheo_refresh_stand_in"(progress);
        END IF;
    END IF;
    -- 3. With rate limits (store.Turns), queue up to 5,000 new events, and postpone the keys that are over their rate.
    IF "rheo_has_rate_limits"(request) THEN
        IF progress.cursor < last_sequence AND request.turn_new > 0 THEN
            queued_page := "rheo_lease_page"(progress, request, deadline, max_read => least(request.turn_new, 5000)::integer, max_leased => 0);
            skipped := (queued_page.progress).cursor - progress.cursor - ((queued_page.progress).queued_count - progress.queued_count);
            missed := (queued_page.progress).missed - progress.missed;
            deleted := queued_page.deleted;
            progress := queued_page.progress;
            last_sequence := queued_page.last_sequence;
            must_repeat := progress.cursor < last_sequence;
        END IF;
        IF request.closed IS NOT NULL AND "rheo_has_due_queue"(progress, request.now) THEN
            progress := "rheo_close_queues"(progress, request.now, request.closed);
        END IF;
    END IF;
    -- 4. Lease open events, and then new ones. If many are delayed, a first round offers half of the fetch to the others.
    -- If many wait in long queues, new events get half of the first round, or enough backlogs would starve all other keys.
    many_wait := progress.queued_count > "rheo_few_events"() AND "rheo_keys_can_block"(progress, request)
                 AND NOT (request.ordering = 'partition' OR request.is_open_first OR request.for_suspect OR "rheo_has_rate_limits"(request));
    IF many_wait AND progress.queued_count < max_examined THEN
        are_spread := EXISTS (
            SELECT FROM "rheo_queues_by_turn"(progress, false, progress.first_ready_turn, request.now) OFFSET progress.queued_count / long_queue);
    END IF;
    spares_for_new := many_wait AND NOT are_spread AND progress.cursor < last_sequence;
    with_delayed := request.ordering = 'partition' OR NOT "rheo_spares_half"(progress, request);
    LOOP
        IF request.ordering = 'partition' THEN -- a valid lease blocks all other events
            EXIT WHEN EXISTS (SELECT FROM "rheo_leases_in"(progress) OFFSET coalesce(cardinality(expired), 0));
        END IF;
        goal := CASE WHEN with_delayed THEN wanted ELSE (wanted + (request.claim & 1)) / 2 END; -- it rounds at random
        spared := CASE WHEN spares_for_new THEN least((goal + (request.claim >> 2 & 1)) / 2, last_sequence - progress.cursor) ELSE 0 END;
        IF progress.queued_count > 0 OR expired IS NOT NULL THEN
            from_open := "rheo_lease_open"(progress, expired, request, goal - spared - leased, with_delayed);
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
        IF leased < goal AND progress.cursor < last_sequence AND NOT (has_more_open OR request.for_suspect OR "rheo_has_rate_limits"(request)) THEN
            from_log := "rheo_lease_from_log"(progress, request, goal - leased, deadline);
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
            progress := "rheo_sweep_leases"(progress);
        END IF;
        IF leased > "rheo_few_events"() OR hashint8(request.now + progress.cursor) & 7 = 0 THEN -- or one small fetch in eight
            progress := "rheo_raise_marks"(progress, request);
        END IF;
        progress.sweep_at := least(progress.sweep_at, request.expires);
    END IF;
    IF progress IS DISTINCT FROM before THEN
        PERFORM "rheo_save_cursor"(progress);
    END IF;
    -- 6. Say what is left.
    left_over := greatest(last_sequence - progress.cursor, 0);
    IF progress.queued_count > 0 OR has_expired OR has_more_open THEN
        must_repeat := must_repeat OR (has_more_open AND leased = 0);
        key_waits := "rheo_keys_can_block"(progress, request) AND "rheo_has_due_queue"(progress, request.now);
        IF left_over = 0 AND (has_expired OR has_more_open OR "rheo_leaves_queued"(progress, request, before.queued_count, is_full => leased = wanted)) THEN
            left_over := 1;
        END IF;
        -- Short queues are part of the backlog, for which consumers make larger fetches. A few long ones are not,
        -- because larger fetches would not get through them any sooner.
        IF are_spread AND left_over > 0 AND leased = wanted THEN
            left_over := left_over + progress.queued_count;
        END IF;
    END IF;
END $$;
CREATE FUNCTION public.rheo_lease_live(progress public.rheo_cursors, log_end bigint, request public.rheo_fetch_request, expiry bigint, OUT leased integer, OUT skipped bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    lanes bigint[]; -- of the new events that need no special care; null for one that the filter excludes
BEGIN
    IF log_end / 16 > progress.cursor / 16 THEN -- once in 16 events; see raise_marks
        progress.expiry_floor := "rheo_find_expiry_floor"(progress);
    END IF;
    lanes := ARRAY(
        SELECT page.lane
        FROM (
            SELECT CASE WHEN request.types IS NULL OR event.type = ANY (request.types)
                        THEN "rheo_lane_of"(progress.group_id, progress.partition, event.key) END AS lane
            FROM "rheo_events" event
            WHERE event.stream_id = request.stream_id AND event.partition = progress.partition
              AND event.sequence > progress.cursor AND event.sequence <= log_end AND event.payload IS NOT NULL
            ORDER BY event.sequence OFFSET 0
        ) page
        WHERE NOT progress.has_key_order OR coalesce( -- see leases_in_lane
            (SELECT false FROM "rheo_in_flight" lease WHERE lease.lane = page.lane AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor LIMIT 1),
            (SELECT false FROM "rheo_renewals" renewal WHERE renewal.lane = page.lane AND renewal.lane >= 0 AND renewal.expires >= progress.sweep_at LIMIT 1),
            true));
    IF cardinality(lanes) < log_end - progress.cursor OR "rheo_needs_sweep"(progress, request.now) THEN
        RETURN;
    END IF;
    UPDATE "rheo_cursors"
    SET cursor = log_end, expiry_floor = least(progress.expiry_floor, expiry), sweep_at = least(sweep_at, expiry)
    WHERE group_id + 0 = progress.group_id AND partition + 0 = progress.partition AND ctid = ( -- see save_cursor
        SELECT stored.ctid FROM "rheo_cursors" stored
        WHERE stored.group_id = progress.group_id AND stored.partition BETWEEN progress.partition AND progress.partition
        ORDER BY stored.partition DESC LIMIT 1)
      AND (SELECT log.first_sequence <= progress.cursor + 1 AND log.last_sequence = log_end
           FROM "rheo_find_partition"(request.stream_id, progress.partition) log);
    IF FOUND THEN
        INSERT INTO "rheo_in_flight" (group_id, partition, sequence, lane, claim, consumer, expires, run_end)
        SELECT progress.group_id, progress.partition, progress.cursor + number, lane, request.claim, request.consumer, expiry, progress.cursor + number
        FROM unnest(lanes) WITH ORDINALITY AS page (lane, number) WHERE lane IS NOT NULL;
        GET DIAGNOSTICS leased = ROW_COUNT;
        skipped := cardinality(lanes) - leased;
    END IF;
END $$;
CREATE FUNCTION public.rheo_lease_new(of_stream bigint, of_group bigint, in_partitions integer[], with_config text, test_time bigint, wanted bigint, holder jsonb, duration bigint, new_version bigint, passes_due boolean) RETURNS TABLE(in_partition integer, first bigint, high bigint, leased_from bigint, leased_to bigint, expires bigint, ledger bytea)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    max_bytes  CONSTANT integer := 4096; -- the checksum of a larger ledger takes too long
    max_added  CONSTANT integer := 64;
    now_micros CONSTANT bigint := coalesce(test_time, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
    due_until  CONSTANT bigint := CASE WHEN passes_due THEN -1 ELSE now_micros END;
    candidates integer[];
    needs_go   boolean;
    locked     record;
    lease      jsonb;
    changed    record;
    ranges     jsonb := '[]';
BEGIN
    SELECT array_agg(n.number ORDER BY n.place), bool_or(l.due <= due_until OR (l.tail ->> 'version')::bigint IS DISTINCT FROM l.version)
    INTO candidates, needs_go
    FROM unnest(in_partitions) WITH ORDINALITY AS n(number, place)
    CROSS JOIN LATERAL (SELECT l.version, l.cursor, l.due, l.tail FROM "rheo_ledgers" l -- from the end of the index; see fetch_due_few
                        WHERE l.group_id = of_group AND l.partition BETWEEN n.number AND n.number ORDER BY l.partition DESC LIMIT 1) l
    CROSS JOIN LATERAL (SELECT p.high FROM "rheo_partitions" p
                        WHERE p.stream_id = of_stream AND p.partition BETWEEN n.number AND n.number ORDER BY p.partition DESC LIMIT 1) p
    WHERE (l.due <= due_until OR l.cursor < p.high)
      AND EXISTS (SELECT FROM "rheo_groups" g WHERE g.id = of_group AND g.config::text = with_config
                  AND coalesce((g.config ->> 'paused_until')::bigint, 0) <= now_micros);
    IF candidates IS NULL OR needs_go THEN
        RETURN;
    END IF;
    FOREACH in_partition IN ARRAY candidates LOOP
        -- It waits only if it has no choice, and holds no other ledger. So there is no deadlock.
        IF expires IS NULL AND in_partition = candidates[cardinality(candidates)] THEN
            SELECT l.ctid, l.version, l.cursor, l.due, l.ledger, l.tail INTO locked FROM "rheo_ledgers" l
            WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition
            ORDER BY l.partition DESC LIMIT 1 FOR UPDATE;
        ELSE
            SELECT l.ctid, l.version, l.cursor, l.due, l.ledger, l.tail INTO locked FROM "rheo_ledgers" l
            WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition
            ORDER BY l.partition DESC LIMIT 1 FOR UPDATE SKIP LOCKED;
        END IF;
        CONTINUE WHEN NOT FOUND;
        SELECT p.first, p.high INTO first, high FROM "rheo_partitions" p
        WHERE p.stream_id = of_stream AND p.partition BETWEEN in_partition AND in_partition ORDER BY p.partition DESC LIMIT 1;
        EXIT WHEN NOT FOUND OR locked.due <= due_until OR first > locked.cursor + 1;
        CONTINUE WHEN locked.cursor >= high;
        EXIT WHEN (locked.tail ->> 'version')::bigint IS DISTINCT FROM locked.version; -- an earlier release writes no tail
        EXIT WHEN length(locked.ledger) > max_bytes OR jsonb_array_length(locked.tail -> 'added') >= max_added;
        leased_from := locked.cursor + 1;
        leased_to := least(high, locked.cursor + wanted);
        expires := coalesce(expires, coalesce(test_time, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) + duration);
        lease := jsonb_build_array(holder || jsonb_build_object('from', leased_from, 'to', leased_to, 'expires', expires, 'after', locked.version));
        changed := "rheo_add_leases"(locked.ledger, locked.tail, lease);
        ledger := changed.ledger;
        UPDATE "rheo_ledgers" l
        SET version = new_version, cursor = leased_to, due = least(l.due, expires), ledger = changed.ledger, leases = NULL,
            tail = changed.tail || jsonb_build_object('version', new_version, 'added', (locked.tail -> 'added') || lease)
        WHERE l.ctid = locked.ctid AND l.group_id + 0 = of_group AND l.partition + 0 = in_partition;
        RETURN NEXT;
        ranges := ranges || jsonb_build_object('partition', in_partition, 'first', leased_from, 'last', leased_to);
        wanted := wanted - (leased_to - locked.cursor);
        EXIT WHEN wanted = 0;
    END LOOP;
    PERFORM set_config('rheo.leased', ranges::text, true) WHERE expires IS NOT NULL;
END $$;
CREATE FUNCTION public.rheo_lease_next(INOUT state public.rheo_fetch_state, request public.rheo_fetch_request, wanted integer, with_delayed boolean) RETURNS public.rheo_fetch_state
    LANGUAGE plpgsql
    AS $$
DECLARE
    max_passed       CONSTANT integer := 10000;                    -- new events, so that the lock is short
    reserved         CONSTANT integer := state.remaining - wanted; -- what this call must leave of state.remaining
    page_size        integer;
    stop_at          bigint;
    remaining_before integer;
BEGIN
    IF (state.progress).queued_count > 0 OR state.expired IS NOT NULL THEN
        state := "rheo_lease_queued"(state, request, wanted, with_delayed);
        IF state.is_cut_short THEN -- it has not seen all older events
            RETURN;
        ELSIF request.ordering = 'partition' AND ((state.progress).queued_count > 0 OR state.expired IS NOT NULL) THEN -- older events still wait
            RETURN;
        END IF;
    END IF;
    -- A new event is never a suspected poison message. With rate limits, fetch_partition has queued the new events already.
    IF request.for_suspect OR "rheo_has_rate_limits"(request) THEN
        RETURN;
    END IF;
    -- If some events may have to wait for their key, it reads more than it needs.
    page_size := (state.remaining - reserved) * CASE WHEN "rheo_keys_can_block"(state.progress, request) THEN 2 ELSE 1 END;
    stop_at := (state.progress).cursor + max_passed;
    WHILE state.remaining > reserved AND (state.progress).cursor < least(state.last_sequence, stop_at) LOOP
        remaining_before := state.remaining;
        state := "rheo_take_new"(state, request, max_read => page_size, max_leased => state.remaining - reserved);
        IF state.remaining = remaining_before THEN -- a busy key may have flooded the log, and the events of other keys lie behind the flood
            page_size := least(4 * page_size, max_passed / 4);
        END IF;
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_lease_open(INOUT progress public.rheo_cursors, INOUT expired public.rheo_queued[], request public.rheo_fetch_request, wanted integer, with_delayed boolean, OUT leased integer, OUT gone integer, OUT deleted bigint, OUT dead public.rheo_queued[], OUT suspect_due boolean, OUT has_more boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    max_unleased CONSTANT integer := 1000; -- events that are hidden, dead or gone
    unleased     integer := 0;
    chosen       record;
    taken        "rheo_queued"[]; -- the four lists together
    sequences    bigint[];
    lanes        bigint[];
    are_blocked  boolean;
    ended        "rheo_queued"[];
    to_queue     "rheo_queued"[];
BEGIN
    leased := 0;
    gone := 0;
    deleted := 0;
    suspect_due := false;
    has_more := false;
    -- A fetch for a suspect also takes hidden events, whose queues are not due.
    WHILE leased < wanted AND NOT has_more AND (expired IS NOT NULL OR "rheo_has_due_queue"(progress, request.now) OR request.for_suspect) LOOP
        chosen := "rheo_choose_open"(progress, expired, request, wanted - leased, with_delayed);
        taken := chosen.leased || chosen.hidden || chosen.dead || chosen.gone;
        EXIT WHEN taken IS NULL AND expired IS NULL;
        SELECT array_agg(event.sequence), array_agg(event.lane) INTO sequences, lanes FROM unnest(taken) event;
        -- End the expired leases that it takes, and queue the events of those that must wait for their key:
        --   - If it takes 5 of an ordered key and 6 kept its lease, the old consumer could still finish 6 before 5.
        --   - If it can take nothing, their keys are blocked. Each fetch would find the same leases, and no later ones.
        to_queue := NULL;
        IF expired IS NOT NULL THEN
            are_blocked := taken IS NULL AND leased = 0 AND "rheo_keys_can_block"(progress, request)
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
            progress := "rheo_end_leases"(progress, request.now, ended, to_queue);
        END IF;
        progress := "rheo_change_queued"(progress, request.now, removed => sequences, added => chosen.hidden, served_lanes => lanes);
        IF chosen.leased IS NOT NULL THEN
            -- Each lease is a run of its own (see fetched_events), because attempts and reasons differ.
            INSERT INTO "rheo_in_flight" (
                group_id, partition, sequence, lane, attempts, strikes, is_held, is_woken, reason, claim, consumer, expires, is_alone, run_end)
            SELECT event.group_id, event.partition, event.sequence, event.lane, event.attempts, event.strikes, event.is_held, event.is_woken, event.reason,
                   request.claim, request.consumer, request.expires, request.for_suspect, event.sequence
            FROM unnest(chosen.leased) event;
            progress.expiry_floor := least(progress.expiry_floor, request.expires);
            leased := leased + cardinality(chosen.leased);
        END IF;
        IF chosen.gone IS NOT NULL THEN
            gone := gone + cardinality(chosen.gone);
            SELECT deleted + count(*) INTO deleted FROM "rheo_find_partition"(request.stream_id, progress.partition) log, unnest(chosen.gone) event
            WHERE event.sequence >= log.first_sequence;
        END IF;
        IF chosen.dead IS NOT NULL THEN
            PERFORM "rheo_add_dead_letters"(request.now, chosen.dead);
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
CREATE FUNCTION public.rheo_lease_page(INOUT progress public.rheo_cursors, request public.rheo_fetch_request, deadline timestamp with time zone, max_read integer, max_leased integer, OUT leased integer, OUT deleted bigint, OUT last_sequence bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    page       record;
    blocked    bigint[];
    free       bigint[]; -- the sequences that are not blocked, ascending
    free_lanes bigint[];
    to_queue   "rheo_queued"[];
BEGIN
    -- Read a page, and split it into free and blocked events.
    SELECT * INTO page FROM "rheo_read_page"(progress, request, max_read, deadline);
    free := page.sequences;
    free_lanes := page.lanes;
    IF max_leased = 0 THEN
        blocked := free;
    ELSIF free IS NOT NULL AND "rheo_keys_can_block"(progress, request) THEN
        blocked := "rheo_find_blocked"(progress, request, free, free_lanes);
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
        INSERT INTO "rheo_in_flight" (group_id, partition, sequence, lane, claim, consumer, expires, run_end)
        SELECT progress.group_id, progress.partition, event.sequence, event.lane, request.claim, request.consumer, request.expires,
               CASE WHEN free[leased] - free[1] >= leased THEN event.sequence -- with gaps, each lease is a run of its own
                    WHEN event.sequence = free[1] THEN free[leased] END       -- all are one run; see fetched_events
        FROM (SELECT unnest(free) AS sequence, unnest(free_lanes) AS lane) event;
        progress.expiry_floor := least(progress.expiry_floor, request.expires);
    END IF;
    IF cardinality(blocked) > 0 THEN
        to_queue := ARRAY(
            SELECT "rheo_queued_row"(progress, event.sequence, event.lane) FROM unnest(page.sequences, page.lanes) AS event(sequence, lane)
            WHERE event.lane IS NOT NULL AND event.sequence <= page.read_through AND event.sequence IN (SELECT unnest(blocked)));
        progress := "rheo_change_queued"(progress, request.now, removed => NULL, added => to_queue);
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
CREATE FUNCTION public.rheo_lease_problem(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
    is_given_up boolean;
BEGIN
    SELECT lease.is_given_up INTO is_given_up FROM "rheo_in_flight" lease
    WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition AND lease.claim = with_claim;
    IF NOT FOUND THEN
        RETURN 'lost';
    ELSIF is_given_up THEN
        RETURN 'given up';
    END IF;
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        BEGIN
            PERFORM FROM "rheo_in_flight" lease WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition FOR SHARE;
            RAISE no_data_found;
        EXCEPTION
            WHEN serialization_failure THEN RETURN 'lost';
            WHEN no_data_found THEN NULL; -- the lease is valid, and its lock is released
        END;
    END IF;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_lease_queued(INOUT state public.rheo_fetch_state, request public.rheo_fetch_request, wanted integer, with_delayed boolean) RETURNS public.rheo_fetch_state
    LANGUAGE plpgsql
    AS $$
DECLARE
    max_unleased    CONSTANT integer := 1000; -- events that are hidden, dead or gone, so that the lock is short
    unleased        integer := 0;
    chosen          record;
    taken           "rheo_queued"[]; -- the four lists together
    sequences       bigint[];
    lanes           bigint[];
    queued_before   bigint;
    has_queued_more boolean := false;
BEGIN
    -- A fetch for a suspected poison message also takes hidden events, whose queues are not due.
    WHILE wanted > 0 AND (state.expired IS NOT NULL OR "rheo_has_due_queue"(state.progress, request.now) OR request.for_suspect) LOOP
        chosen := "rheo_choose_queued"(state, request, wanted, with_delayed);
        taken := chosen.leased || chosen.hidden || chosen.dead || chosen.gone;
        EXIT WHEN taken IS NULL;
        -- First remove the old rows of the events: an expired lease has the same primary key as the new one.
        has_queued_more := false;
        IF state.expired IS NOT NULL THEN
            queued_before := (state.progress).queued_count;
            state := "rheo_end_expired"(state, request.now, taken);
            has_queued_more := (state.progress).queued_count > queued_before;
        END IF;
        SELECT array_agg(event.sequence), array_agg(event.lane) INTO sequences, lanes FROM unnest(taken) event;
        state.progress := "rheo_change_queued"(state.progress, request.now, removed => sequences, added => chosen.hidden, served_lanes => lanes);
        IF chosen.leased IS NOT NULL THEN
            -- Each lease is a run of its own (run_end; see fetched_events), because attempts and reasons differ between these events.
            INSERT INTO "rheo_in_flight" (
                group_id, partition, sequence, lane, attempts, strikes, is_held, is_woken, reason, claim, consumer, expires, is_alone, run_end)
            SELECT event.group_id, event.partition, event.sequence, event.lane, event.attempts, event.strikes, event.is_held, event.is_woken, event.reason,
                   request.claim, request.consumer, request.expires, request.for_suspect, event.sequence
            FROM unnest(chosen.leased) event;
            state.progress.expiry_floor := least((state.progress).expiry_floor, request.expires);
            state.remaining := state.remaining - cardinality(chosen.leased);
            wanted := wanted - cardinality(chosen.leased);
        END IF;
        IF chosen.gone IS NOT NULL THEN
            state := "rheo_count_gone"(state, request.stream_id, chosen.gone);
        END IF;
        IF chosen.dead IS NOT NULL THEN
            PERFORM "rheo_add_dead_letters"(request.now, chosen.dead);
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
CREATE FUNCTION public.rheo_leases_in(progress public.rheo_cursors) RETURNS TABLE(sequence bigint, claim bigint, original_expiry bigint, expires bigint, is_alone boolean, attempts integer, strikes integer, is_given_up boolean, consumer text, reason text)
    LANGUAGE sql STABLE
    AS $$
    (SELECT lease.sequence, lease.claim, lease.expires, lease.expires, lease.is_alone,
            lease.attempts, lease.strikes, lease.is_given_up, lease.consumer, lease.reason
     FROM "rheo_in_flight" lease
     WHERE lease.group_id = progress.group_id AND lease.partition = progress.partition
       AND lease.expires >= 0 AND lease.expires >= progress.expiry_floor -- ">= 0" selects the partial index
       AND (SELECT true FROM "rheo_find_renewal"(progress, lease.sequence, lease.claim)) IS NULL
     ORDER BY lease.expires)
    UNION ALL
    SELECT lease.sequence, lease.claim, lease.expires, renewal.expires, lease.is_alone AND renewal.is_alone,
           lease.attempts, lease.strikes, lease.is_given_up, lease.consumer, lease.reason
    FROM "rheo_renewals_in"(progress) renewal
    JOIN LATERAL "rheo_find_lease"(progress.group_id, progress.partition, renewal.sequence) lease ON lease.claim = renewal.claim
$$;
CREATE FUNCTION public.rheo_leases_in_lane(progress public.rheo_cursors, in_lane bigint) RETURNS TABLE(sequence bigint, claim bigint, is_held boolean, is_woken boolean)
    LANGUAGE sql STABLE
    AS $$
    SELECT lease.sequence, lease.claim, lease.is_held, lease.is_woken FROM "rheo_in_flight" lease
    WHERE lease.lane = in_lane AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor AND lease.group_id + 0 = progress.group_id
    UNION ALL
    SELECT lease.sequence, lease.claim, lease.is_held, lease.is_woken FROM "rheo_renewals" renewal
    JOIN LATERAL "rheo_find_lease"(progress.group_id, progress.partition, renewal.sequence) lease ON lease.claim = renewal.claim
    WHERE renewal.lane = in_lane AND renewal.lane >= 0 AND renewal.expires >= progress.sweep_at
      AND (lease.expires >= progress.expiry_floor) IS NOT TRUE
$$;
CREATE FUNCTION public.rheo_leaves_queued(progress public.rheo_cursors, request public.rheo_fetch_request, queued_before bigint, is_full boolean) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    IF NOT "rheo_has_due_queue"(progress, request.now) THEN
        RETURN false;
    ELSIF NOT is_full AND NOT "rheo_is_round_robin"(queued_before, request) THEN -- it has seen all queued events
        RETURN false;
    END IF;
    request.claim := ~request.claim; -- ask as another fetch would, for which the keys of this one are busy
    RETURN NOT "rheo_waits_for_keys"(progress, progress.cursor, request);
END $$;
CREATE FUNCTION public.rheo_ledger_runs(ledger bytea) RETURNS TABLE(from_sequence bigint, to_sequence bigint, state text, attempt integer, at_micros bigint, claim text, consumer text, reason text)
    LANGUAGE plpgsql IMMUTABLE STRICT
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    version  integer := get_byte(ledger, 0);
    pos      integer := 1;
    head     bigint;
    v        bigint;
    runs     bigint;
    last_to  bigint := 0;
    last_at  bigint := 0;
    lease    integer := 0;      -- the lease used last, by number from 1
    leases   integer := 0;      -- introduced so far; the last 16 are in the arrays, by number modulo 16
    claims   text[]   := array_fill(''::text, ARRAY[16]);
    expiries bigint[] := array_fill(0::bigint, ARRAY[16]);
    holders  text[]   := array_fill(''::text, ARRAY[16]);
    strings  text[]   := '{}';
BEGIN
    IF version > 3 THEN
        RAISE EXCEPTION 'ledger encoding % is newer than this function: migrate the schema', version;
    END IF;
    SELECT u.pos INTO pos FROM "rheo_uvarint"(ledger, pos) u;
    IF version > 2 THEN -- missed events
        SELECT u.pos INTO pos FROM "rheo_uvarint"(ledger, pos) u;
    END IF;
    SELECT u.pos, u.value INTO pos, runs FROM "rheo_uvarint"(ledger, pos) u;
    FOR run IN 1 .. runs LOOP
        SELECT u.pos, u.value INTO pos, head FROM "rheo_uvarint"(ledger, pos) u;
        attempt := head >> CASE WHEN version = 1 THEN 5 ELSE 6 END;
        from_sequence := last_to + 1;
        IF head & 2 <> 0 THEN
            SELECT u.pos, u.value INTO pos, v FROM "rheo_uvarint"(ledger, pos) u;
            from_sequence := from_sequence + v + 1;
        END IF;
        to_sequence := from_sequence;
        IF head & 4 <> 0 THEN
            SELECT u.pos, u.value INTO pos, v FROM "rheo_uvarint"(ledger, pos) u;
            to_sequence := from_sequence + v + 1;
        END IF;
        last_to := to_sequence;
        reason := '';
        IF head & 8 <> 0 THEN
            SELECT u.pos, u.strings, u.value INTO pos, strings, reason FROM "rheo_ledger_string"(ledger, pos, strings) u;
        END IF;
        IF version > 1 AND head & 32 <> 0 THEN -- strikes
            SELECT u.pos INTO pos FROM "rheo_uvarint"(ledger, pos) u;
        END IF;
        IF head & 1 = 0 THEN
            state := 'available';
            claim := '';
            consumer := '';
            at_micros := 0;
            IF head & 16 = 0 THEN
                SELECT u.pos, u.value INTO pos, v FROM "rheo_uvarint"(ledger, pos) u;
                last_at := last_at + "rheo_zigzag"(v);
                at_micros := last_at;
            END IF;
        ELSE
            state := 'leased';
            IF head & 16 = 0 THEN
                SELECT u.pos, u.value INTO pos, v FROM "rheo_uvarint"(ledger, pos) u;
                IF v > 0 THEN
                    lease := leases - v + 1;
                ELSE
                    claim := '';
                    FOR i IN REVERSE 7 .. 0 LOOP
                        claim := claim || lpad(to_hex(get_byte(ledger, pos + i)), 2, '0');
                    END LOOP;
                    SELECT u.pos, u.value INTO pos, v FROM "rheo_uvarint"(ledger, pos + 8) u;
                    at_micros := "rheo_zigzag"(v);
                    IF leases > 0 THEN
                        at_micros := at_micros + expiries[(leases - 1) % 16 + 1];
                    END IF;
                    SELECT u.pos, u.strings, u.value INTO pos, strings, consumer FROM "rheo_ledger_string"(ledger, pos, strings) u;
                    leases := leases + 1;
                    lease := leases;
                    claims[(lease - 1) % 16 + 1] := claim;
                    expiries[(lease - 1) % 16 + 1] := at_micros;
                    holders[(lease - 1) % 16 + 1] := consumer;
                END IF;
            END IF;
            claim := claims[(lease - 1) % 16 + 1];
            at_micros := expiries[(lease - 1) % 16 + 1];
            consumer := holders[(lease - 1) % 16 + 1];
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_ledger_string(ledger bytea, INOUT pos integer, INOUT strings text[], OUT value text) RETURNS record
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE
    place bigint;
    size  bigint;
BEGIN
    SELECT u.pos, u.value INTO pos, place FROM "rheo_uvarint"(ledger, pos) u;
    IF place > cardinality(strings) THEN
        SELECT u.pos, u.value INTO pos, size FROM "rheo_uvarint"(ledger, pos) u;
        strings := strings || convert_from(substring(ledger FROM pos + 1 FOR size::integer), 'UTF8');
        pos := pos + size::integer;
    END IF;
    value := coalesce(strings[place], '');
END $$;
CREATE FUNCTION public.rheo_lock_cursor(of_group bigint, in_partition integer, may_wait boolean, OUT progress public.rheo_cursors) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF may_wait THEN
        SELECT * INTO progress FROM "rheo_cursors" stored
        WHERE stored.group_id = of_group AND stored.partition BETWEEN in_partition AND in_partition ORDER BY stored.partition DESC LIMIT 1
        FOR UPDATE;
    ELSE
        SELECT * INTO progress FROM "rheo_cursors" stored
        WHERE stored.group_id = of_group AND stored.partition BETWEEN in_partition AND in_partition ORDER BY stored.partition DESC LIMIT 1
        FOR UPDATE SKIP LOCKED;
    END IF;
END $$;
CREATE FUNCTION public.rheo_lock_expired(progress public.rheo_cursors, with_sequence bigint, now bigint) RETURNS SETOF public.rheo_queued
    LANGUAGE plpgsql ROWS 1
    AS $$
DECLARE
    strikes_if_alone CONSTANT integer := 4;  -- its process handled nothing else, so this event is the likely cause
    max_strikes      CONSTANT integer := 14; -- what a ledger can store, in case the group is switched back
    locked           record;
BEGIN
    SELECT lease.lane, lease.attempts, lease.is_given_up, lease.reason,
           lease.strikes + CASE WHEN lease.is_alone AND renewal.is_alone IS NOT FALSE THEN strikes_if_alone ELSE 1 END AS strikes
    INTO locked
    FROM "rheo_in_flight" lease LEFT JOIN LATERAL "rheo_find_renewal"(progress, lease.sequence, lease.claim) renewal ON true
    WHERE lease.sequence = with_sequence AND lease.group_id = progress.group_id AND lease.partition = progress.partition
      AND coalesce(renewal.expires, lease.expires) <= now
    FOR UPDATE OF lease SKIP LOCKED;
    IF FOUND THEN
        RETURN NEXT "rheo_queued_row"(progress, with_sequence, locked.lane, attempts => locked.attempts, reason => locked.reason,
                                 is_given_up => locked.is_given_up, strikes => least(locked.strikes, max_strikes));
    END IF;
END $$;
CREATE FUNCTION public.rheo_lock_for_repair(of_group bigint, in_partition integer) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM FROM "rheo_ledgers" summary WHERE summary.group_id = of_group AND summary.partition = in_partition FOR UPDATE;
    RETURN "rheo_lock_cursor"(of_group, in_partition, may_wait => true);
END $$;
CREATE FUNCTION public.rheo_lowest_open(progress public.rheo_cursors) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN least(progress.first_queued, (SELECT min(lease.sequence) FROM "rheo_leases_in"(progress) lease));
END $$;
CREATE FUNCTION public.rheo_may_have_note(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'serializable' THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM "rheo_acked" a WHERE a.group_id = of_group AND a.partition = in_partition AND a.sequence = with_sequence AND a.claim = with_claim);
END $$;
CREATE FUNCTION public.rheo_may_notify() RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT coalesce(nullif(current_setting('rheo.notify', true), '')::boolean, true)
$$;
CREATE FUNCTION public.rheo_meets_filter(conditions jsonb, id text, key text, type text, in_partition integer, sequence bigint, ts timestamp with time zone, metadata jsonb, payload jsonb) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
    condition  jsonb;
    step       text;
    value      jsonb;   -- what the event has at the condition's field and path; null if it has nothing there
    operand    jsonb;   -- the condition's first value
    is_equal   boolean; -- to any of the condition's values
    comparison integer; -- the sign of value minus operand; null if they have no order
    is_met     boolean;
    is_packed  boolean := pg_column_compression(payload) IS NOT NULL OR pg_column_size(payload) > 2000;
BEGIN
    FOR i IN 0 .. jsonb_array_length(conditions) - 1 LOOP
        condition := conditions -> i;
        IF is_packed AND condition ->> 'field' = 'payload' THEN
            payload := payload #> '{}'; -- or each use would read and decompress it again
            is_packed := false;
        END IF;
        value := CASE condition ->> 'field'
            WHEN 'id' THEN to_jsonb(id) WHEN 'key' THEN to_jsonb(key) WHEN 'type' THEN to_jsonb(type)
            WHEN 'partition' THEN to_jsonb(in_partition) WHEN 'sequence' THEN to_jsonb(sequence)
            WHEN 'timestamp' THEN to_jsonb(extract(epoch FROM ts) * 1000000) WHEN 'metadata' THEN metadata ELSE payload END;
        FOR j IN 0 .. coalesce(jsonb_array_length(condition -> 'path'), 0) - 1 LOOP
            step := condition -> 'path' ->> j;
            value := CASE WHEN jsonb_typeof(value) = 'object' THEN value -> step
                          WHEN jsonb_typeof(value) = 'array' AND step ~ '^(0|[1-9][0-9]{0,8})$' THEN value -> step::integer END;
        END LOOP;
        operand := condition -> 'values' -> 0;
        is_equal := (jsonb_typeof(value) NOT IN ('object', 'array') AND condition -> 'values' @> value) IS TRUE;
        comparison := CASE WHEN jsonb_typeof(value) = 'number' AND jsonb_typeof(operand) = 'number' THEN sign(value::numeric - operand::numeric)
                         WHEN jsonb_typeof(value) = 'string' AND jsonb_typeof(operand) = 'string'
                         THEN bttextcmp((value #>> '{}') COLLATE "C", operand #>> '{}') END;
        is_met := CASE condition ->> 'op'
            WHEN 'exists' THEN value IS NOT NULL AND NOT (condition ->> 'field' IN ('key', 'type') AND value = '""')
            WHEN '=' THEN is_equal WHEN 'in' THEN is_equal WHEN '!=' THEN NOT is_equal
            WHEN '>' THEN comparison > 0 WHEN '>=' THEN comparison >= 0 WHEN '<' THEN comparison < 0 ELSE comparison <= 0 END;
        IF is_met IS NOT TRUE THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $_$;
CREATE FUNCTION public.rheo_merge_ledger(of_group bigint, in_partition integer, old_version bigint, new_version bigint, new_frontier bigint, new_due bigint, new_ledger bytea, new_tail jsonb, OUT version bigint, OUT cursor bigint, OUT ledger bytea) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    stored  record;
    later   jsonb;
    changed record;
BEGIN
    -- It looks before it locks: a transaction that has locked a row keeps others waiting until its commit is on the disk.
    FOR pass IN 0 .. 1 LOOP
        PERFORM FROM "rheo_ledgers" l WHERE pass = 1 AND l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition
        ORDER BY l.partition DESC LIMIT 1 FOR UPDATE;
        SELECT l.ctid, l.version, l.cursor, l.ledger, l.tail INTO stored FROM "rheo_ledgers" l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
        version := stored.version;
        cursor := stored.cursor;
        ledger := stored.ledger;
        IF NOT FOUND OR new_tail IS NULL OR (stored.tail ->> 'version')::bigint IS DISTINCT FROM stored.version THEN
            RETURN;
        END IF;
        later := stored.tail -> 'added';
        WHILE (later -> 0 ->> 'after')::bigint <> old_version LOOP
            later := later - 0;
        END LOOP;
        IF later = '[]' THEN
            RETURN;
        END IF;
    END LOOP;
    FOR i IN 0 .. jsonb_array_length(later) - 1 LOOP
        new_due := least(new_due, (later -> i ->> 'expires')::bigint);
    END LOOP;
    changed := "rheo_add_leases"(new_ledger, new_tail, later);
    UPDATE "rheo_ledgers" l SET version = new_version, frontier = new_frontier, due = new_due, ledger = changed.ledger, leases = NULL, tail = changed.tail
    WHERE l.ctid = stored.ctid AND l.group_id + 0 = of_group AND l.partition + 0 = in_partition;
    version := new_version;
    ledger := changed.ledger;
END $$;
CREATE FUNCTION public.rheo_move_events(of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json, OUT types text[]) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $_$
DECLARE
    mark      "rheo_moved";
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
        PERFORM pg_advisory_xact_lock($n$"rheo_pending"$n$::regclass::integer, of_stream::integer);
    ELSIF NOT pg_try_advisory_xact_lock($n$"rheo_pending"$n$::regclass::integer, of_stream::integer) THEN
        RETURN;
    END IF;
    SELECT m AS mark, m.xmin <> xid(m.writer) AS is_copied INTO stored
    FROM "rheo_moved" m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1;
    IF NOT stored.is_copied THEN
        mark := stored.mark;
    END IF;
    last_serial := 0;
    FOR staged IN -- most polls find nothing, and aggregates would cost more to prepare than the search
        SELECT w.ctid, w.partition, w.serial, w.type, pg_column_size(w.payload) + coalesce(pg_column_size(w.metadata), 0) AS bytes
        FROM "rheo_pending" w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT max_events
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
        SELECT w.serial INTO newest_serial FROM "rheo_pending" w WHERE w.stream_id = of_stream ORDER BY w.serial DESC LIMIT 1;
    END IF;
    IF stored.is_copied THEN
        DELETE FROM "rheo_moved" m WHERE m.stream_id = of_stream AND NOT is_cut;
    ELSIF last_serial >= coalesce(mark.candidate, 0) + 16 THEN
        PERFORM "rheo_raise_moved"(of_stream, mark, last_serial, cardinality(locations));
    END IF;
    -- An append locks the partitions in the same order. The next statement sees all that it has added.
    SELECT array_agg(p.partition), array_agg(p.location), array_agg(p.high), max(p.indexed_stream) INTO touched, locked, highs, indexed
    FROM (SELECT DISTINCT unnest(touched) AS partition ORDER BY 1) wanted
    CROSS JOIN LATERAL ( -- the same search as in find_partition
        SELECT p.partition, p.ctid AS location, p.high, p.indexed_stream FROM "rheo_partitions" p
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
            INSERT INTO "rheo_events" (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
            SELECT of_stream, highs[array_position(touched, f.partition)] + row_number() OVER (PARTITION BY f.partition ORDER BY f.serial),
                   f.ts, f.partition, f.id, f.key, f.type, f.metadata, f.payload, indexed
            FROM (SELECT DISTINCT ON (w.partition, w.id) w.* FROM "rheo_pending" w
                  WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials)
                  ORDER BY w.partition, w.id, w.serial) f
            WHERE (SELECT e.id FROM "rheo_events" e
                   WHERE e.stream_id = of_stream AND e.partition = f.partition AND e.id BETWEEN f.id AND f.id ORDER BY e.id LIMIT 1) IS NULL
            RETURNING partition
        )
        SELECT i.partition, count(*) AS events FROM inserted i GROUP BY i.partition
    LOOP
        UPDATE "rheo_partitions" p SET high = p.high + added.events
        WHERE p.ctid = locked[array_position(touched, added.partition)] AND p.stream_id + 0 = of_stream AND p.partition + 0 = added.partition;
        missing := missing - added.events;
    END LOOP;
    IF missing > 0 THEN
        SELECT json_agg(json_build_object('partition', w.partition, 'id', w.id, 'type', w.type) ORDER BY w.serial) INTO dropped
        FROM "rheo_pending" w
        WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials)
          AND "rheo_has_conflict"(of_stream, w.partition, w.id, w.key, w.type, w.payload);
    END IF;
    DELETE FROM "rheo_pending" w WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials);
END $_$;
CREATE FUNCTION public.rheo_move_pending(of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json) RETURNS record
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    SELECT m.last_serial, m.newest_serial, m.dropped INTO last_serial, newest_serial, dropped
    FROM "rheo_move_events"(of_stream, waits, max_events, max_bytes) m;
END $$;
CREATE FUNCTION public.rheo_name_problem(field text, name text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE
    hidden text;
BEGIN
    IF octet_length(name) NOT BETWEEN 1 AND 255 THEN
        RETURN format('%s has %s bytes, must have 1 to 255', field, octet_length(name));
    END IF;
    -- Controls, formats, separators, spaces other than U+0020, and private characters.
    hidden := upper(to_hex(ascii(substring(name COLLATE "C" FROM
        E'[\\u0001-\\u001F\\u007F-\\u00A0\\u00AD\\u0600-\\u0605\\u061C\\u06DD\\u070F\\u0890\\u0891\\u08E2\\u1680\\u180E\\u2000-\\u200F'
        '\\u2028-\\u202F\\u205F-\\u206F\\u3000\\uE000-\\uF8FF\\uFDD0-\\uFDEF\\uFEFF\\uFFF0-\\uFFFB\\uFFFE\\uFFFF\\U000110BD\\U000110CD'
        '\\U00013430-\\U0001343F\\U0001BCA0-\\U0001BCA3\\U0001D173-\\U0001D17A\\U00040000-\\U000E00FF\\U000E01F0-\\U0010FFFF]'))));
    RETURN field || ' holds U+' || lpad(hidden, greatest(4, length(hidden)), '0') || ', must be printable characters';
END $$;
CREATE FUNCTION public.rheo_needs_reorder(progress public.rheo_cursors, ordering text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT progress.has_key_order <> (ordering = 'key') OR progress.reorder_from IS NOT NULL
$$;
CREATE FUNCTION public.rheo_needs_sweep(progress public.rheo_cursors, now bigint) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT (progress.sweep_at <= now) IS TRUE
$$;
CREATE FUNCTION public.rheo_new_fetch_state(max_events integer) RETURNS public.rheo_fetch_state
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT ROW(
        NULL, NULL, NULL, NULL, false, -- progress, last_sequence, expired, expired_sequences, is_cut_short
        max_events,                    -- remaining
        0, 0, 0,                       -- skipped, missed, deleted
        false, false, NULL             -- key_waits, suspect_due, dead
    )::"rheo_fetch_state"
$$;
CREATE FUNCTION public.rheo_next_by_lane(progress public.rheo_cursors, request public.rheo_fetch_request, expired public.rheo_queued[], expired_sequences int8multirange, wanted integer, with_delayed boolean) RETURNS public.rheo_queued[]
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    takes_turns CONSTANT boolean := "rheo_is_round_robin"(progress.queued_count, request);
    -- Without round-robin, at most few_events are queued, so this covers all of them.
    max_listed  CONSTANT integer := CASE WHEN takes_turns THEN wanted ELSE greatest(wanted, "rheo_few_events"()) END;
    lanes       "rheo_due_lane"[] := "rheo_due_lanes"(progress, request, expired_sequences, with_delayed, max_lanes => max_listed);
    coin_flip   CONSTANT boolean := request.claim & 2 = 0; -- lease_in_partition uses the lowest bit
    per_lane    integer;
BEGIN
    IF expired IS NOT NULL THEN
        lanes := "rheo_add_expired_lanes"(lanes, progress, request, expired, expired_sequences, max_lanes => max_listed);
    END IF;
    IF cardinality(lanes) = 0 THEN
        RETURN '{}';
    END IF;
    per_lane := CASE WHEN takes_turns THEN (wanted - 1) / cardinality(lanes) + 1 ELSE max_listed END; -- the division rounds up
    RETURN ARRAY(
        SELECT candidate.event
        FROM unnest(lanes) AS due_lane(lane, first_queued, turn, room) -- turn is the time since which the lane has waited to be served
        CROSS JOIN LATERAL (SELECT "rheo_is_ordered_lane"(progress, due_lane.lane) AS is_ordered, greatest(least(per_lane, due_lane.room), 0) AS max_events) lane
        LEFT JOIN LATERAL (SELECT * FROM "rheo_find_queue"(progress, due_lane.lane) WHERE NOT lane.is_ordered LIMIT 1) unordered ON true
        CROSS JOIN LATERAL (
            SELECT waiting.event, (waiting.event).sequence,
                   row_number() OVER (ORDER BY CASE WHEN takes_turns AND NOT lane.is_ordered THEN waiting.place END, (waiting.event).sequence) AS place_in_lane
            FROM (
                SELECT front.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) AS place
                FROM (
                    SELECT event FROM "rheo_events_in_lane"(progress, due_lane.lane, due_lane.first_queued) event WHERE lane.is_ordered
                    UNION ALL
                    SELECT event FROM "rheo_undelayed_in_lane"(progress, due_lane.lane, unordered.first_undelayed) event
                    LIMIT lane.max_events
                ) front
                UNION ALL
                SELECT retry.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) + CASE WHEN coin_flip THEN 1 ELSE -1 END
                FROM (
                    SELECT event FROM "rheo_delayed_in_lane"(progress, due_lane.lane, unordered.first_due) event
                    WHERE event.due <= request.now LIMIT lane.max_events
                ) retry
                UNION ALL
                SELECT lapsed, 0 FROM unnest(expired) lapsed WHERE lapsed.lane = due_lane.lane
            ) waiting
        ) candidate
        WHERE candidate.place_in_lane <= lane.max_events
        ORDER BY CASE WHEN takes_turns THEN candidate.place_in_lane END, CASE WHEN takes_turns THEN due_lane.turn END, candidate.sequence);
END $$;
CREATE FUNCTION public.rheo_next_by_sequence(progress public.rheo_cursors, request public.rheo_fetch_request, expired public.rheo_queued[], max_events integer) RETURNS SETOF public.rheo_queued
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN QUERY
    SELECT * FROM (
        (SELECT * FROM "rheo_queued" queued
         WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
           AND queued.sequence >= progress.first_queued                          -- the scan passes over deleted rows
           AND (request.ordering = 'partition' OR queued.due + 0 <= request.now) -- "+ 0" rules out the index on due times
         ORDER BY queued.sequence LIMIT max_events)
        UNION ALL
        SELECT * FROM unnest(expired)
    ) candidate
    ORDER BY candidate.sequence LIMIT max_events;
END $$;
CREATE FUNCTION public.rheo_next_due(of_stream bigint) RETURNS timestamp with time zone
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN (SELECT w.due FROM "rheo_scheduled" w WHERE w.stream_id = of_stream AND w.due > '-infinity' ORDER BY w.due LIMIT 1);
END $$;
CREATE FUNCTION public.rheo_next_due_by(of_stream bigint, deadline timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN (
        SELECT w.due FROM "rheo_scheduled" w WHERE w.stream_id = of_stream AND w.due > '-infinity' AND w.due <= deadline ORDER BY w.due LIMIT 1);
END $$;
CREATE FUNCTION public.rheo_next_suspects(progress public.rheo_cursors, request public.rheo_fetch_request, expired public.rheo_queued[], expired_sequences int8multirange, due_by bigint) RETURNS SETOF public.rheo_queued
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN QUERY
    SELECT candidate.* FROM (
        (SELECT * FROM "rheo_queued" queued
         WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.strikes >= 2 AND queued.due + 0 <= due_by
         ORDER BY queued.strikes >= 2, queued.sequence LIMIT 1000) -- so that the lock is short
        UNION ALL
        SELECT * FROM unnest(expired)
    ) candidate
    CROSS JOIN LATERAL "rheo_lane_room"(progress, request, candidate.lane, expired_sequences) allowed
    LEFT JOIN LATERAL "rheo_find_queue"(progress, candidate.lane) queue ON true
    WHERE allowed.room > 0
      AND ("rheo_is_ordered_lane"(progress, candidate.lane) AND queue.first_sequence < candidate.sequence) IS NOT TRUE -- no earlier event of its key waits
    ORDER BY candidate.sequence;
END $$;
CREATE FUNCTION public.rheo_note_acks(of_group bigint, items jsonb) RETURNS TABLE(refused_partition integer, refused bigint, refused_claim bigint, problem text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $_$
DECLARE
    is_serializable CONSTANT boolean := current_setting('transaction_isolation') = 'serializable';
    has_trigger     CONSTANT boolean := current_setting('session_replication_role') <> 'replica' AND EXISTS (
        SELECT FROM pg_trigger t
        WHERE t.tgrelid = $n$"rheo_noted"$n$::regclass AND t.tgfoid = $n$"rheo_commit_noted"$n$::regproc AND t.tgenabled IN ('O', 'A'));
    item            record;
BEGIN
    FOR item IN SELECT * FROM jsonb_to_recordset(items) AS given(partition integer, sequence bigint, claim bigint, after bigint) LOOP
        problem := NULL;
        IF NOT is_serializable THEN
            problem := "rheo_lease_problem"(of_group, item.partition, item.sequence, item.claim);
        ELSIF current_setting('rheo.has_acked', true) IS DISTINCT FROM 'on' THEN
            problem := "rheo_lease_problem"(of_group, item.partition, item.sequence, item.claim);
            PERFORM set_config('rheo.has_acked', 'on', true);
        END IF;
        IF problem IS NULL AND item.after <> 0 AND NOT is_serializable THEN
            SELECT 'early' INTO problem WHERE "rheo_is_open"(of_group, item.partition, item.after) AND NOT EXISTS (
                SELECT FROM "rheo_noted" note WHERE note.claim = item.claim AND note.sequence = item.after AND note.partition = item.partition);
        END IF;
        IF problem IS NULL AND NOT has_trigger THEN
            PERFORM "rheo_commit_event"(of_group, item.partition, item.sequence, item.claim, after => 0);
            CONTINUE;
        ELSIF problem IS NULL THEN
            INSERT INTO "rheo_noted" (group_id, partition, sequence, claim) VALUES (of_group, item.partition, item.sequence, item.claim)
            ON CONFLICT DO NOTHING;
            CONTINUE WHEN FOUND; -- it is noted
            problem := 'lost';   -- it had a note already
        END IF;
        RETURN QUERY VALUES (item.partition, item.sequence, item.claim, problem);
    END LOOP;
END $_$;
CREATE FUNCTION public.rheo_note_in_snapshot(of_group bigint, events jsonb) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    IF EXISTS (SELECT FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
               WHERE NOT "rheo_is_untaken"(of_group, e.partition, e.sequence, e.claim)) THEN
        RETURN false;
    END IF;
    INSERT INTO "rheo_acked" (group_id, partition, sequence, claim, taken) -- waits for a transaction that has noted the same event
    SELECT DISTINCT of_group, e.partition, e.sequence, e.claim, -3
    FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
    ORDER BY e.partition, e.sequence;
    RETURN true;
EXCEPTION WHEN unique_violation THEN
    RETURN false;
END $$;
CREATE FUNCTION public.rheo_open_between(progress public.rheo_cursors, low bigint, high bigint) RETURNS TABLE(sequence bigint)
    LANGUAGE sql STABLE
    AS $$
    SELECT lease.sequence FROM "rheo_leases_in"(progress) lease WHERE lease.sequence + 0 BETWEEN low AND high
    UNION ALL
    SELECT queued.sequence FROM "rheo_queued" queued
    WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
      AND queued.sequence BETWEEN greatest(low, progress.first_queued) AND high AND progress.queued_count > 0
$$;
CREATE FUNCTION public.rheo_open_events(of_group bigint, in_partition integer, after bigint, max_events bigint) RETURNS TABLE(sequence bigint, attempts integer, reason text, consumer text, claim bigint, until bigint, is_given_up boolean, strikes integer, is_held boolean)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY
    SELECT event.* FROM "rheo_find_cursor"(of_group, in_partition) progress CROSS JOIN LATERAL (
        SELECT lease.sequence, lease.attempts, lease.reason, lease.consumer, lease.claim, lease.expires, lease.is_given_up, lease.strikes, false
        FROM "rheo_leases_in"(progress) lease WHERE lease.sequence + 0 > after
        UNION ALL
        (SELECT queued.sequence, queued.attempts, queued.reason, '', NULL, queued.due, queued.is_given_up, queued.strikes,
                queued.is_held AND NOT queued.is_woken
         FROM "rheo_queued" queued
         WHERE queued.group_id = of_group AND queued.partition = in_partition
           AND queued.sequence >= greatest(after + 1, progress.first_queued) AND progress.queued_count > 0
         ORDER BY queued.sequence LIMIT max_events)
    ) event
    ORDER BY event.sequence LIMIT max_events;
END $$;
CREATE FUNCTION public.rheo_partition_of(bytes bytea, partitions bigint) RETURNS bigint
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE
    mask  constant bigint := 4294967295;
    size  integer := length(bytes);
    tail  integer := size - size % 12;
    a     bigint  := 2654435769;
    b     bigint  := 2654435769;
    c     bigint  := 147926629;
    shift integer[];
BEGIN
    IF size = 0 OR partitions = 1 THEN
        RETURN c % partitions;
    END IF;
    -- The last block is filled with zeros. Its ninth byte is left free for the size.
    bytes := overlay(bytes || decode(repeat('00', 12), 'hex') PLACING decode('00', 'hex') FROM tail + 9 FOR 0);
    FOR at IN 0 .. tail BY 12 LOOP
        FOR i IN 0 .. 3 LOOP
            a := a + (get_byte(bytes, at + i)::bigint << 8 * i);
            b := b + (get_byte(bytes, at + 4 + i)::bigint << 8 * i);
            c := c + (get_byte(bytes, at + 8 + i)::bigint << 8 * i);
        END LOOP;
        b := b & mask;
        c := (c + CASE at WHEN tail THEN size ELSE 0 END) & mask;
        FOREACH shift SLICE 1 IN ARRAY ARRAY[[13, 8, 13], [12, 16, 5], [3, 10, 15]] LOOP
            a := ((a - b - c) # (c >> shift[1])) & mask;
            b := ((b - c - a) # (a << shift[2])) & mask;
            c := ((c - a - b) # (b >> shift[3])) & mask;
        END LOOP;
    END LOOP;
    RETURN c % partitions;
END $$;
CREATE FUNCTION public.rheo_queue_front(progress public.rheo_cursors, in_lane bigint, from_sequence bigint, by_sequence boolean, max_events bigint) RETURNS SETOF public.rheo_queued
    LANGUAGE sql STABLE
    AS $$
    (SELECT * FROM "rheo_queued" queued
     WHERE by_sequence AND queued.lane = in_lane AND queued.attempts >= 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
     ORDER BY queued.sequence LIMIT max_events)
    UNION ALL
    (SELECT * FROM "rheo_queued" queued
     WHERE NOT by_sequence AND queued.lane = in_lane AND queued.due >= 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
     ORDER BY queued.due, queued.sequence LIMIT max_events)
$$;
CREATE FUNCTION public.rheo_queue_runs(of_stream bigint, of_group bigint, in_partition integer, test_time bigint, missed bigint, runs jsonb) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    progress "rheo_cursors" := "rheo_lock_cursor"(of_group, in_partition, may_wait => true);
    events   "rheo_queued"[];
BEGIN
    events := ARRAY(
        SELECT "rheo_queued_row"(progress, event.sequence, event.lane, due => run.due, attempts => run.attempts, strikes => run.strikes,
                            is_held => run.is_held, is_given_up => run.is_given_up, reason => run.reason)
        FROM jsonb_to_recordset(runs) AS run(
            first bigint, last bigint, due bigint, attempts integer, strikes integer, is_held boolean, is_given_up boolean, reason text)
        CROSS JOIN LATERAL unnest("rheo_queued_from_log"(of_stream, progress, ARRAY(SELECT generate_series(run.first, run.last)))) event);
    progress.missed := missed;
    progress := "rheo_change_queued"(progress, "rheo_store_time"(test_time), removed => NULL, added => events);
    PERFORM "rheo_save_cursor"(progress);
    PERFORM "rheo_write_stand_in"(progress, progress.first_queued) FROM "rheo_groups" g WHERE g.id = of_group AND g.in_rows;
END $$;
CREATE FUNCTION public.rheo_queued_from_log(of_stream bigint, progress public.rheo_cursors, sequences bigint[]) RETURNS public.rheo_queued[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN ARRAY(
        SELECT "rheo_queued_row"(progress, wanted.sequence, "rheo_lane_of"(progress.group_id, progress.partition, coalesce(in_log.key, in_kept.key)))
        FROM unnest(sequences) AS wanted(sequence)
        LEFT JOIN LATERAL (
            SELECT log.key, log.payload IS NULL AS is_erased FROM "rheo_events" log
            WHERE log.stream_id = of_stream AND log.partition = progress.partition AND log.sequence BETWEEN wanted.sequence AND wanted.sequence
            ORDER BY log.sequence LIMIT 1
        ) in_log ON true
        LEFT JOIN LATERAL (
            SELECT kept.key FROM "rheo_kept" kept
            WHERE in_log.key IS NULL AND kept.stream_id = of_stream AND kept.partition = progress.partition AND kept.sequence = wanted.sequence LIMIT 1
        ) in_kept ON true
        WHERE in_log.is_erased IS NOT TRUE);
END $$;
CREATE FUNCTION public.rheo_queued_row(progress public.rheo_cursors, sequence bigint, lane bigint, due bigint DEFAULT 0, attempts integer DEFAULT 0, strikes integer DEFAULT 0, is_held boolean DEFAULT false, is_woken boolean DEFAULT false, is_given_up boolean DEFAULT false, reason text DEFAULT ''::text) RETURNS public.rheo_queued
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT ROW(progress.group_id, sequence, lane, due, progress.partition, attempts, strikes, is_held, is_woken, is_given_up, reason)::"rheo_queued"
$$;
CREATE FUNCTION public.rheo_queues_by_turn(progress public.rheo_cursors, delayed boolean, from_turn bigint, to_turn bigint DEFAULT '9223372036854775807'::bigint) RETURNS SETOF public.rheo_queues
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rheo_queues" queue
    WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition AND queue.is_delayed = delayed
      AND queue.turn >= 0 AND queue.turn BETWEEN from_turn AND to_turn
    ORDER BY queue.turn, queue.first_sequence
$$;
CREATE FUNCTION public.rheo_raise_marks(INOUT progress public.rheo_cursors, request public.rheo_fetch_request) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
DECLARE
    max_queues CONSTANT integer := 16; -- of each kind
    changes    "rheo_queue_change"[];
BEGIN
    progress.expiry_floor := "rheo_find_expiry_floor"(progress);
    IF request.max_events = 0 OR NOT "rheo_keys_can_block"(progress, request) OR NOT "rheo_has_due_queue"(progress, request.now) THEN
        RETURN;
    END IF;
    changes := ARRAY(
        SELECT "rheo_turn_change"(queue.lane, waits_since => request.now)
        FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
        CROSS JOIN LATERAL (SELECT * FROM "rheo_queues_by_turn"(progress, kind.is_delayed, kind.first_turn, request.now - 1) LIMIT max_queues) queue
        CROSS JOIN LATERAL "rheo_lane_room"(progress, request, queue.lane, expired_sequences => '{}') allowed
        WHERE allowed.room <= 0);
    IF cardinality(changes) > 0 THEN
        progress := "rheo_update_queues"(progress, request.now, changes);
    END IF;
END $$;
CREATE TABLE public.rheo_moved (
    stream_id bigint NOT NULL,
    through bigint NOT NULL,
    candidate bigint NOT NULL,
    writer xid8 NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0');
CREATE FUNCTION public.rheo_raise_moved(of_stream bigint, mark public.rheo_moved, last_serial bigint, events integer) RETURNS void
    LANGUAGE plpgsql
    AS $_$
BEGIN
    IF mark.writer >= pg_snapshot_xmin(pg_current_snapshot()) AND mark.writer < pg_snapshot_xmax(pg_current_snapshot()) THEN
        -- An older transaction is open. It matters only if it has appended events. That is expensive to find out, so it is done seldom.
        IF random() * 200 > events THEN
            RETURN;
        END IF;
        PERFORM FROM pg_locks l GROUP BY l.virtualtransaction
        HAVING bool_or(l.relation = $n$"rheo_pending"$n$::regclass AND l.mode = 'RowExclusiveLock')
           AND bool_or(l.mode = 'ExclusiveLock' AND age(l.transactionid) > age(xid(mark.writer)));
        IF FOUND THEN
            RETURN;
        END IF;
    END IF;
    PERFORM FROM "rheo_streams" s WHERE s.id = of_stream FOR KEY SHARE;
    IF FOUND THEN
        DELETE FROM "rheo_moved" m WHERE m.stream_id = of_stream AND m.candidate = mark.candidate;
        INSERT INTO "rheo_moved" (stream_id, through, candidate, writer)
        SELECT of_stream, least(coalesce(mark.candidate, 0), w.serial - 1), last_serial, pg_current_xact_id()
        FROM "rheo_pending" w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT 1;
    END IF;
END $_$;
CREATE FUNCTION public.rheo_read_new(progress public.rheo_cursors, request public.rheo_fetch_request, max_events integer) RETURNS TABLE(last_sequence bigint, read_after bigint, read_through bigint, selected bigint[], sequences bigint[], lanes bigint[])
    LANGUAGE sql STABLE
    AS $$
    SELECT log.last_sequence, low.after,
           CASE WHEN cardinality(page.selected) = max_events THEN page.selected[max_events] ELSE greatest(low.after, high.through) END,
           page.selected, page.sequences, page.lanes
    FROM "rheo_find_partition"(request.stream_id, progress.partition) log
    CROSS JOIN LATERAL (SELECT greatest(progress.cursor, log.first_sequence - 1) AS after) low
    CROSS JOIN LATERAL (SELECT least(log.last_sequence, low.after + 10000) AS through) high
    CROSS JOIN LATERAL (
        SELECT array_agg(match.sequence) AS selected, array_agg(match.sequence) FILTER (WHERE match.has_content) AS sequences,
               array_agg("rheo_lane_of"(progress.group_id, progress.partition, match.key)) FILTER (WHERE match.has_content) AS lanes
        FROM (
            SELECT event.sequence, event.key, event.payload IS NOT NULL AS has_content FROM "rheo_events" event
            WHERE event.stream_id = request.stream_id AND event.partition = progress.partition
              AND event.sequence > low.after AND event.sequence <= high.through
              AND (request.types IS NULL OR event.type = ANY (request.types))
              AND (request.conditions IS NULL OR "rheo_meets_filter"(
                  request.conditions, event.id, event.key, event.type, event.partition, event.sequence, event.ts, event.metadata, event.payload))
            ORDER BY event.sequence LIMIT max_events
        ) match
    ) page
$$;
CREATE FUNCTION public.rheo_read_page(progress public.rheo_cursors, request public.rheo_fetch_request, max_events integer, deadline timestamp with time zone) RETURNS TABLE(last_sequence bigint, read_after bigint, read_through bigint, sequences bigint[], lanes bigint[])
    LANGUAGE sql STABLE
    AS $$
    SELECT log.last_sequence, log.after,
           coalesce(page.first_unchecked - 1, page.sequences[max_events], greatest(log.after, high.through)), page.sequences, page.lanes
    FROM (
        SELECT bounds.last_sequence, greatest(progress.cursor, bounds.first_sequence - 1) AS after
        FROM "rheo_find_partition"(request.stream_id, progress.partition) bounds OFFSET 0
    ) log
    CROSS JOIN LATERAL (SELECT least(log.last_sequence, log.after + 10000) AS through) high
    CROSS JOIN LATERAL (
        SELECT array_agg(match.sequence) AS sequences,
               array_agg(CASE WHEN match.has_content AND match.is_selected THEN "rheo_lane_of"(progress.group_id, progress.partition, match.key) END) AS lanes,
               min(match.sequence) FILTER (WHERE match.is_selected IS NULL) AS first_unchecked
        FROM (
            SELECT * FROM (
                SELECT event.sequence, event.key, event.payload IS NOT NULL AS has_content,
                       CASE WHEN request.conditions IS NULL THEN true
                            WHEN event.sequence > log.after + 16 AND clock_timestamp() > deadline THEN NULL
                            ELSE "rheo_meets_filter"(request.conditions, event.id, event.key, event.type, event.partition, event.sequence,
                                                event.ts, event.metadata, event.payload) END AS is_selected
                FROM "rheo_events" event
                WHERE event.stream_id = request.stream_id AND event.partition = progress.partition
                  AND event.sequence > log.after AND event.sequence <= high.through
                  AND (request.types IS NULL OR event.type = ANY (request.types))
                ORDER BY event.sequence
            ) checked
            WHERE checked.is_selected IS NOT FALSE LIMIT max_events
        ) match
    ) page
$$;
CREATE FUNCTION public.rheo_refresh_queues(INOUT progress public.rheo_cursors, now bigint, changes public.rheo_queue_change[]) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
DECLARE
    new_ready_turn   bigint; -- the earliest among the changed queues
    new_delayed_turn bigint;
BEGIN
    WITH fresh AS MATERIALIZED (
        SELECT change.lane, coalesce(old.event_count, 0) + change.count_change AS event_count, lowest.sequence AS first_sequence,
               waits.since AS waits_since, greatest(waits.since, head.due) AS turn, head.attempts > 0 OR head.due > 0 AS is_delayed
        FROM unnest(changes) change
        LEFT JOIN LATERAL "rheo_find_queue"(progress, change.lane) old ON true
        CROSS JOIN LATERAL (SELECT coalesce(change.waits_since, old.waits_since, now) AS since) waits
        LEFT JOIN LATERAL "rheo_queue_front"(
            progress, change.lane, least(change.first_sequence, old.first_sequence), by_sequence => true, max_events => 1) lowest ON true
        LEFT JOIN LATERAL "rheo_queue_front"(
            progress, change.lane, lowest.sequence, by_sequence => "rheo_is_ordered_lane"(progress, change.lane), max_events => 1) head ON true
    ), emptied AS (
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is compared, too; "+ 0" rules out its index.
        DELETE FROM "rheo_queues" queue WHERE queue.group_id + 0 = progress.group_id AND queue.ctid = ANY (ARRAY(
            SELECT (SELECT match.ctid FROM "rheo_queues" match
                    WHERE match.group_id = progress.group_id AND match.partition = progress.partition AND match.lane = fresh.lane LIMIT 1)
            FROM fresh WHERE fresh.first_sequence IS NULL))
    ), written AS (
        INSERT INTO "rheo_queues" (group_id, partition, lane, event_count, first_sequence, waits_since, turn, is_delayed)
        SELECT progress.group_id, progress.partition, lane, event_count, first_sequence, waits_since, turn, is_delayed
        FROM fresh WHERE first_sequence IS NOT NULL
        ON CONFLICT (group_id, partition, lane) DO UPDATE
        SET event_count = excluded.event_count, first_sequence = excluded.first_sequence, waits_since = excluded.waits_since, turn = excluded.turn,
            is_delayed = excluded.is_delayed
    )
    SELECT min(turn) FILTER (WHERE NOT is_delayed), min(turn) FILTER (WHERE is_delayed) INTO new_ready_turn, new_delayed_turn FROM fresh;
    -- This is a statement of its own, because the one above does not see its own writes.
    SELECT (SELECT turn FROM "rheo_queues_by_turn"(progress, delayed => false, from_turn => least(progress.first_ready_turn, new_ready_turn)) LIMIT 1),
           (SELECT turn FROM "rheo_queues_by_turn"(progress, delayed => true, from_turn => least(progress.first_delayed_turn, new_delayed_turn)) LIMIT 1),
           (SELECT queued.sequence FROM "rheo_queued" queued
            WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence >= progress.first_queued
            ORDER BY queued.sequence LIMIT 1)
    INTO progress.first_ready_turn, progress.first_delayed_turn, progress.first_queued;
END $$;
CREATE FUNCTION public.rheo_refresh_stand_in(progress public.rheo_cursors) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM FROM "rheo_ledgers" summary WHERE summary.group_id = progress.group_id AND summary.partition = progress.partition FOR UPDATE SKIP LOCKED;
    IF FOUND THEN
        PERFORM "rheo_write_stand_in"(progress, "rheo_lowest_open"(progress));
    END IF;
END $$;
CREATE FUNCTION public.rheo_renew_leases(of_group bigint, in_partition integer, test_time bigint, sequences bigint[], claims bigint[], alone_flags boolean[], duration bigint) RETURNS TABLE(refused bigint, refused_claim bigint, problem text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    progress   "rheo_cursors" := "rheo_lock_cursor"(of_group, in_partition, may_wait => true);
    new_expiry CONSTANT bigint := "rheo_store_time"(test_time) + duration; -- after the wait for the lock
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN QUERY VALUES (0::bigint, 0::bigint, 'no cursor');
        RETURN;
    END IF;
    PERFORM set_config('synchronous_commit', 'off', true);
    RETURN QUERY
    WITH items AS MATERIALIZED (
        SELECT item.*, (lease.claim = item.claim) IS TRUE AS is_owned, lease.is_given_up, lease.lane
        FROM unnest(sequences, claims, alone_flags) AS item(sequence, claim, is_alone)
        LEFT JOIN LATERAL "rheo_find_lease"(of_group, in_partition, item.sequence) lease ON true
    ), renewed AS (
        INSERT INTO "rheo_renewals" AS earlier (group_id, partition, sequence, lane, claim, expires, is_alone)
        SELECT of_group, in_partition, item.sequence, item.lane, item.claim, new_expiry, item.is_alone FROM items item WHERE item.is_owned
        ON CONFLICT (group_id, partition, sequence) DO UPDATE
        SET lane = excluded.lane, claim = excluded.claim, expires = excluded.expires,
            is_alone = excluded.is_alone AND (earlier.is_alone OR earlier.claim <> excluded.claim)
    )
    SELECT item.sequence, item.claim, CASE WHEN item.is_owned THEN 'given up' ELSE 'lost' END FROM items item WHERE NOT item.is_owned OR item.is_given_up;
    -- Searches of renewals and of expired leases begin at sweep_at, and a renewal with a shorter duration can end a lease before that.
    IF new_expiry < progress.sweep_at THEN
        progress.sweep_at := new_expiry;
        PERFORM "rheo_save_cursor"(progress);
    END IF;
END $$;
CREATE FUNCTION public.rheo_renewals_in(progress public.rheo_cursors) RETURNS TABLE(location tid, sequence bigint, claim bigint, expires bigint, is_alone boolean)
    LANGUAGE sql STABLE
    AS $$
    SELECT renewal.ctid, renewal.sequence, renewal.claim, renewal.expires, renewal.is_alone FROM "rheo_renewals" renewal
    WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition
      AND renewal.expires >= 0 AND renewal.expires >= progress.sweep_at
    ORDER BY renewal.expires
$$;
CREATE FUNCTION public.rheo_reopen_queues(of_group bigint, in_partition integer, test_time bigint, keys text[], from_turn bigint, OUT changed bigint, OUT next_turn bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    page_size CONSTANT integer := 1000; -- so that the lock is short
    progress  "rheo_cursors" := "rheo_lock_cursor"(of_group, in_partition, may_wait => true);
    now       CONSTANT bigint := "rheo_store_time"(test_time);
    page      "rheo_queues"[];
    changes   "rheo_queue_change"[];
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN;
    END IF;
    IF keys IS NULL THEN
        page := ARRAY(SELECT queue FROM "rheo_queues_by_turn"(progress, delayed => true, from_turn => greatest(from_turn, now + 1)) queue LIMIT page_size);
    ELSE
        page := ARRAY(
            SELECT queue FROM (SELECT DISTINCT "rheo_lane_of"(of_group, in_partition, key) AS lane FROM unnest(keys) key) wanted,
                              "rheo_find_queue"(progress, wanted.lane) queue);
    END IF;
    changes := ARRAY(SELECT "rheo_turn_change"(queue.lane, waits_since => now) FROM unnest(page) queue WHERE queue.waits_since > now);
    changed := cardinality(changes);
    IF changed > 0 THEN
        PERFORM "rheo_save_cursor"("rheo_update_queues"(progress, now, changes));
    END IF;
    IF keys IS NULL AND cardinality(page) = page_size THEN
        next_turn := (page[page_size]).turn; -- further queues may have the same turn
        IF changed = 0 THEN
            next_turn := next_turn + 1; -- or the next call would see the same page
        END IF;
    END IF;
END $$;
CREATE FUNCTION public.rheo_reorder_queues(INOUT progress public.rheo_cursors, now bigint, has_key_order boolean) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
DECLARE
    page_size   CONSTANT integer := 2000; -- so that the lock is short
    lowest_lane CONSTANT bigint := -9223372036854775807;
    changes     "rheo_queue_change"[];
BEGIN
    IF progress.has_key_order <> has_key_order THEN
        progress.has_key_order := has_key_order;
        progress.reorder_from := lowest_lane;
    END IF;
    changes := ARRAY(
        SELECT "rheo_turn_change"(queue.lane, waits_since => NULL) FROM "rheo_queues" queue
        WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition AND queue.lane >= progress.reorder_from
        ORDER BY queue.lane LIMIT page_size);
    progress.reorder_from := (changes[page_size]).lane; -- null unless the page is full
    IF cardinality(changes) > 0 THEN
        progress := "rheo_update_queues"(progress, now, changes);
    END IF;
END $$;
CREATE FUNCTION public.rheo_repair_events(of_stream bigint, of_group bigint, in_partition integer, test_time bigint, action text, ranges int8multirange, keys text[], OUT changed bigint, OUT through bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    page_size CONSTANT integer := 1000;
    progress  "rheo_cursors" := "rheo_lock_for_repair"(of_group, in_partition);
    now       CONSTANT bigint := "rheo_store_time"(test_time);
    long_ago  CONSTANT bigint := 1;
    page      bigint[];
    selected  bigint[];
    reopened  "rheo_queued"[];
    repaired  record;
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN;
    END IF;
    page := "rheo_select_for_repair"(of_stream, progress, action, ranges, keys, page_size);
    through := page[page_size]; -- null unless the page is full
    selected := ARRAY(SELECT sequence FROM unnest(page) sequence WHERE ranges @> sequence); -- with keys, the page may have others, too
    CASE
    WHEN action = 'discard' THEN
        PERFORM "rheo_delete_dead_letters"(of_group, in_partition, selected);
        changed := cardinality(selected);
    WHEN action IN ('replay', 'redrive') THEN
        PERFORM "rheo_delete_dead_letters"(of_group, in_partition, selected);
        DELETE FROM "rheo_in_flight" lease WHERE lease.sequence = ANY (selected) AND lease.group_id = of_group AND lease.partition = in_partition;
        reopened := "rheo_queued_from_log"(of_stream, progress, selected);
        IF action = 'redrive' THEN
            -- Without a due time, the events would all come before new ones. They are queued as if that had happened long
            -- ago, so that a trial redrive doesn't wait for every retry that is already due.
            reopened := ARRAY(SELECT "rheo_queued_row"(progress, event.sequence, event.lane, due => long_ago) FROM unnest(reopened) event);
            progress := "rheo_change_queued"(progress, long_ago, removed => selected, added => reopened);
        ELSE
            progress := "rheo_change_queued"(progress, now, removed => selected, added => reopened);
        END IF;
        changed := cardinality(selected);
    ELSE
        repaired := "rheo_repair_queued"(progress, now, action, selected);
        progress := repaired.progress;
        changed := repaired.changed;
        IF action = 'give_up_in_flight' THEN -- only up to through, because the next step covers the others. A null sets no bound
            changed := changed + "rheo_give_up_leases"(progress, now, ranges * int8multirange(int8range(0, through, '[]')));
        END IF;
    END CASE;
    IF changed > 0 THEN
        PERFORM "rheo_save_cursor"(progress), "rheo_write_stand_in"(progress, "rheo_lowest_open"(progress));
    END IF;
END $$;
CREATE FUNCTION public.rheo_repair_queued(INOUT progress public.rheo_cursors, now bigint, action text, selected bigint[], OUT changed bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
    gives_up  CONSTANT boolean := action IN ('give_up', 'give_up_in_flight');
    sequences bigint[];
    repaired  "rheo_queued"[];
BEGIN
    SELECT count(*), array_agg(event.sequence),
           array_agg("rheo_queued_row"(
               progress, event.sequence, event.lane, due => least(event.due, now), attempts => event.attempts, strikes => event.strikes,
               is_held => event.is_held, is_woken => event.is_held, is_given_up => event.is_given_up,
               reason => CASE WHEN gives_up AND event.reason = '' THEN 'given up by hand' ELSE event.reason END))
    INTO changed, sequences, repaired
    FROM unnest(selected) AS wanted(sequence)
    CROSS JOIN LATERAL (
        SELECT * FROM "rheo_queued" queued
        WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence = wanted.sequence LIMIT 1
    ) event
    WHERE gives_up OR (event.is_held AND NOT event.is_woken) OR (action = 'retry_now' AND event.attempts > 0 AND event.due > now);
    IF gives_up THEN
        PERFORM "rheo_add_dead_letters"(now, repaired);
        progress := "rheo_change_queued"(progress, now, removed => sequences, added => NULL);
    ELSE
        progress := "rheo_change_queued"(progress, now, removed => sequences, added => repaired);
    END IF;
END $$;
CREATE FUNCTION public.rheo_reset_survivors() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    DELETE FROM "rheo_survivors" s WHERE s.group_id = coalesce(NEW.group_id, OLD.group_id) AND s.partition = coalesce(NEW.partition, OLD.partition);
    IF TG_OP <> 'DELETE' THEN
        INSERT INTO "rheo_survivors" (group_id, partition, sequence, claim) VALUES (NEW.group_id, NEW.partition, 0, NEW.taken);
    END IF;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_return_events(progress public.rheo_cursors, now bigint, ended public.rheo_in_flight[], sequences bigint[], claims bigint[], outcomes text[], delays bigint[], reasons text[], held_flags boolean[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    default_attempts CONSTANT integer := 25;         -- must equal changes.DefaultMaxAttempts in Go
    largest_count    CONSTANT integer := 2147483646; -- so that attempts + 1 cannot overflow
    max_attempts     bigint;                         -- negative if there is no limit
    to_queue         "rheo_queued"[];
    dead             "rheo_queued"[];
BEGIN
    SELECT coalesce(nullif((g.config ->> 'max_attempts')::bigint, 0), default_attempts) INTO max_attempts FROM "rheo_groups" g WHERE g.id = progress.group_id;
    SELECT array_agg(returned.event) FILTER (WHERE NOT returned.is_dead), array_agg(returned.event) FILTER (WHERE returned.is_dead) INTO to_queue, dead
    FROM (
        SELECT lease.is_given_up OR settlement.outcome = 'reject' OR (settlement.outcome = 'retry' AND attempt.is_last) AS is_dead,
               "rheo_queued_row"(
                   progress, lease.sequence, lease.lane,
                   due => CASE WHEN settlement.delay > 0 THEN now + settlement.delay ELSE 0 END, -- 0 is at once
                   attempts => least(lease.attempts + attempt.has_failed::integer, largest_count),
                   strikes => CASE WHEN settlement.outcome = 'release' THEN lease.strikes ELSE 0 END,
                   is_held => settlement.is_held AND settlement.delay > 0,
                   reason => CASE WHEN lease.is_given_up THEN 'given up by hand'
                                  WHEN settlement.outcome = 'release' THEN lease.reason
                                  ELSE settlement.reason END) AS event
        FROM unnest(sequences, claims, outcomes, delays, reasons, held_flags) AS settlement(sequence, claim, outcome, delay, reason, is_held)
        JOIN unnest(ended) lease ON lease.sequence = settlement.sequence AND lease.claim = settlement.claim
        CROSS JOIN LATERAL (
            SELECT lease.is_given_up OR settlement.outcome IN ('retry', 'reject') AS has_failed,
                   max_attempts > 0 AND lease.attempts + 1 >= max_attempts AS is_last
        ) attempt
        WHERE settlement.outcome <> 'acknowledge'
    ) returned;
    PERFORM "rheo_add_dead_letters"(now, dead);
    IF to_queue IS NOT NULL THEN
        PERFORM "rheo_save_cursor"("rheo_change_queued"(progress, now, removed => NULL, added => to_queue));
    END IF;
END $$;
CREATE FUNCTION public.rheo_save_cursor(progress public.rheo_cursors) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    UPDATE "rheo_cursors"
    SET cursor = progress.cursor, missed = progress.missed,
        queued_count = progress.queued_count, failed_count = progress.failed_count, put_off_count = progress.put_off_count,
        first_queued = progress.first_queued, first_ready_turn = progress.first_ready_turn, first_delayed_turn = progress.first_delayed_turn,
        expiry_floor = progress.expiry_floor, sweep_at = progress.sweep_at, reorder_from = progress.reorder_from, has_key_order = progress.has_key_order
    WHERE group_id + 0 = progress.group_id AND partition + 0 = progress.partition AND ctid = (
        SELECT stored.ctid FROM "rheo_cursors" stored
        WHERE stored.group_id = progress.group_id AND stored.partition BETWEEN progress.partition AND progress.partition
        ORDER BY stored.partition DESC LIMIT 1);
END $$;
CREATE FUNCTION public.rheo_schedule(of_stream bigint, events jsonb) RETURNS json
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    given "rheo_scheduled";
BEGIN
    IF jsonb_array_length(events) = 1 AND current_setting('transaction_isolation') <> 'serializable' THEN
        given := jsonb_populate_record(given, events -> 0);
        UPDATE "rheo_scheduled" w
        SET due = given.due, ts = given.ts, partition = given.partition, version = given.version, id = given.id, type = given.type,
            metadata = given.metadata, payload = (given.payload #>> '{}')::jsonb,
            bytes = octet_length(given.payload #>> '{}') + coalesce(octet_length(given.metadata::text), 0)
        WHERE w.stream_id + 0 = of_stream AND (w.key = given.key AND w.name = given.name) IS TRUE AND w.ctid = (
            SELECT stored.ctid FROM "rheo_scheduled" stored
            WHERE stored.stream_id = of_stream AND stored.key = given.key AND stored.name BETWEEN given.name AND given.name
            ORDER BY stored.name DESC LIMIT 1);
        IF FOUND THEN
            RETURN 'null';
        END IF;
    END IF;
    INSERT INTO "rheo_scheduled" (stream_id, due, ts, partition, bytes, version, name, id, key, type, metadata, payload)
    SELECT of_stream, e.due, e.ts, e.partition, octet_length(e.payload) + coalesce(octet_length(e.metadata::text), 0),
           e.version, e.name, e.id, e.key, e.type, e.metadata, e.payload::jsonb
    FROM jsonb_to_recordset(events) AS e(
        due timestamptz, ts timestamptz, partition integer, version text, name text, id text, key text, type text, metadata jsonb, payload text)
    ORDER BY e.key, e.name
    ON CONFLICT (stream_id, key, name) DO UPDATE
    SET (due, ts, partition, bytes, version, id, type, metadata, payload) =
        (excluded.due, excluded.ts, excluded.partition, excluded.bytes, excluded.version, excluded.id, excluded.type, excluded.metadata, excluded.payload);
    RETURN 'null';
END $$;
CREATE FUNCTION public.rheo_seek_cursor(of_stream bigint, of_group bigint, in_partition integer, test_time bigint, after bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    before     CONSTANT "rheo_cursors" := "rheo_lock_for_repair"(of_group, in_partition);
    progress   "rheo_cursors"; -- the new row. Its times stay null: there is nothing to wait for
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
    progress.cursor := greatest(after, (SELECT log.first_sequence - 1 FROM "rheo_find_partition"(of_stream, in_partition) log));
    still_open := ARRAY(SELECT event.sequence FROM "rheo_open_between"(before, after + 1, progress.cursor) event);
    PERFORM "rheo_clear_cursor"(before, with_queued => true);
    DELETE FROM "rheo_rejected" dead WHERE dead.group_id = of_group AND dead.partition = in_partition AND dead.sequence > progress.cursor;
    progress := "rheo_change_queued"(progress, "rheo_store_time"(test_time), removed => NULL, added => "rheo_queued_from_log"(of_stream, progress, still_open));
    PERFORM "rheo_save_cursor"(progress), "rheo_write_stand_in"(progress, progress.first_queued);
    RETURN true;
END $$;
CREATE FUNCTION public.rheo_select_for_repair(of_stream bigint, progress public.rheo_cursors, action text, ranges int8multirange, keys text[], page_size integer) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    last_reached bigint;
BEGIN
    IF action IN ('replay', 'redrive') THEN
        last_reached := least(progress.cursor, (SELECT log.last_sequence FROM "rheo_find_partition"(of_stream, progress.partition) log));
        ranges := ranges * int8multirange(int8range(1, last_reached + 1));
    END IF;
    CASE
    WHEN action = 'replay' THEN
        RETURN ARRAY(
            SELECT sequence FROM unnest(ranges) span, generate_series(lower(span), least(upper(span) - 1, lower(span) + page_size)) sequence LIMIT page_size);
    WHEN action IN ('redrive', 'discard') THEN
        RETURN ARRAY(
            SELECT in_span.sequence FROM unnest(ranges) span CROSS JOIN LATERAL (
                SELECT dead.sequence FROM "rheo_rejected" dead
                WHERE dead.group_id = progress.group_id AND dead.partition = progress.partition AND dead.sequence >= lower(span) AND dead.sequence < upper(span)
                ORDER BY dead.sequence LIMIT page_size
            ) in_span LIMIT page_size);
    WHEN keys IS NOT NULL THEN
        RETURN ARRAY(
            SELECT queued.sequence FROM (SELECT DISTINCT "rheo_lane_of"(progress.group_id, progress.partition, key) AS lane FROM unnest(keys) key) wanted
            CROSS JOIN LATERAL (SELECT * FROM "rheo_events_in_lane"(progress, wanted.lane, lower(ranges)) LIMIT page_size) queued
            ORDER BY queued.sequence LIMIT page_size);
    ELSE
        RETURN ARRAY(
            SELECT in_span.sequence FROM unnest(ranges) span CROSS JOIN LATERAL (
                SELECT queued.sequence FROM "rheo_queued" queued
                WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
                  AND queued.sequence >= lower(span) AND queued.sequence < upper(span)
                ORDER BY queued.sequence LIMIT page_size
            ) in_span LIMIT page_size);
    END CASE;
END $$;
CREATE FUNCTION public.rheo_sequence_pending(of_stream bigint) RETURNS TABLE(dropped_partition integer, dropped_id text, dropped_type text)
    LANGUAGE sql
    SET search_path TO 'public', 'pg_temp'
    AS $$
    SELECT d.* FROM "rheo_move_pending"(of_stream, true, 500, 4194304) m, json_to_recordset(m.dropped) AS d(partition integer, id text, type text)
$$;
CREATE FUNCTION public.rheo_set_local(setting text, value text) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
    RETURN pg_catalog.set_config(setting, value, true);
END $$;
CREATE PROCEDURE public.rheo_set_search_path(VARIADIC functions regproc[])
    LANGUAGE plpgsql
    AS $$
DECLARE
    found_one record;
BEGIN
    FOR found_one IN SELECT p.oid::regprocedure AS name, p.pronamespace::regnamespace AS home FROM pg_proc p WHERE p.oid = ANY (functions) LOOP
        EXECUTE format('ALTER FUNCTION %s SET search_path = %s, pg_temp', found_one.name, found_one.home);
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_settle_events(of_group bigint, in_partition integer, test_time bigint, sequences bigint[], claims bigint[], afters bigint[], outcomes text[], delays bigint[], reasons text[], held_flags boolean[]) RETURNS TABLE(refused bigint, refused_claim bigint, problem text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    only_acks   CONSTANT boolean := outcomes IS NULL;
    progress    "rheo_cursors";
    free        bigint[] := sequences; -- those whose leases no other transaction has locked
    free_claims bigint[] := claims;    -- with null for the others
    early       bigint[] := '{}';
    ended       "rheo_in_flight"[];
BEGIN
    IF NOT only_acks THEN
        progress := "rheo_lock_cursor"(of_group, in_partition, may_wait => true);
        PERFORM set_config('synchronous_commit', 'off', true);
        free := ARRAY(
            SELECT lease.sequence FROM "rheo_in_flight" lease
            WHERE lease.sequence = ANY (sequences) AND lease.group_id = of_group AND lease.partition = in_partition
            FOR UPDATE SKIP LOCKED);
    END IF;
    IF cardinality(free) < cardinality(sequences) THEN
        free_claims := ARRAY(
            SELECT CASE WHEN item.sequence IN (SELECT unnest(free)) THEN item.claim END FROM unnest(sequences, claims) AS item(sequence, claim));
    END IF;
    IF afters IS NOT NULL THEN
        early := "rheo_find_early"(of_group, in_partition, sequences, free_claims, afters, outcomes);
    END IF;
    WITH deleted AS (
        DELETE FROM "rheo_in_flight" lease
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
        PERFORM "rheo_return_events"(progress, "rheo_store_time"(test_time), ended, sequences, claims, outcomes, delays, reasons, held_flags);
    END IF;
    IF cardinality(ended) = cardinality(sequences) THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT refusal.refused, refusal.refused_claim,
           unnest(CASE WHEN refusal.problem = 'early' AND refusal.refused <> ALL (free) THEN ARRAY['locked', 'early'] ELSE ARRAY[refusal.problem] END)
    FROM "rheo_explain_refusals"(of_group, in_partition, sequences, claims, ended) refusal;
END $$;
CREATE FUNCTION public.rheo_spares_half(progress public.rheo_cursors, request public.rheo_fetch_request) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT (progress.failed_count + progress.put_off_count > "rheo_few_events"() AND progress.first_delayed_turn <= request.now
            AND NOT request.is_open_first AND NOT request.for_suspect) IS TRUE
$$;
CREATE FUNCTION public.rheo_split_ledger(ledger bytea, OUT set_id bigint, OUT events bigint, OUT runs bytea) RETURNS record
    LANGUAGE plpgsql IMMUTABLE STRICT
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    pos    integer := 1;
    v      bigint;
    header bigint[];
BEGIN
    events := 0;
    runs := nullif(ledger, '');
    IF get_byte(runs, 0) = 4 THEN
        FOR i IN 1 .. 10 LOOP -- cursor, missed, and the numbers about the rows
            SELECT u.pos, u.value INTO pos, v FROM "rheo_uvarint"(ledger, pos) u;
            header := header || v;
        END LOOP;
        set_id := header[3];
        events := header[5];
        runs := decode('0200', 'hex') || substring(ledger FROM pos + 1); -- version 2 has the same runs
    END IF;
END $$;
CREATE FUNCTION public.rheo_start_rows(of_group bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    progress "rheo_cursors";
BEGIN
    UPDATE "rheo_groups" g SET in_rows = true WHERE g.id = of_group;
    PERFORM "rheo_add_cursors"(of_group);
    FOR progress IN SELECT * FROM "rheo_cursors" stored WHERE stored.group_id = of_group LOOP
        PERFORM "rheo_write_stand_in"(progress, lowest_open => progress.first_queued);
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_stop_rows(of_group bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    progress "rheo_cursors";
BEGIN
    FOR progress IN DELETE FROM "rheo_cursors" stored WHERE stored.group_id = of_group RETURNING * LOOP
        PERFORM "rheo_clear_cursor"(progress, with_queued => true);
    END LOOP;
    UPDATE "rheo_groups" g SET in_rows = false WHERE g.id = of_group;
END $$;
CREATE FUNCTION public.rheo_store_time(test_time bigint) RETURNS bigint
    LANGUAGE sql
    AS $$
    SELECT coalesce(test_time, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)
$$;
CREATE FUNCTION public.rheo_suspect_delay() RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT 30000000::bigint
$$;
CREATE FUNCTION public.rheo_swap_limits(of_group bigint, ids bigint[], versions bigint[], expiries bigint[], contents text[], replaced bigint[], OUT written bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    given record;
BEGIN
    FOR given IN SELECT * FROM unnest(ids, versions, expiries, contents, replaced) AS r(id, version, expires, value, replaces) LOOP
        IF given.replaces <> 0 THEN
            UPDATE "rheo_limits" l SET version = given.version, expires = given.expires, value = given.value
            WHERE l.group_id + 0 = of_group AND l.id + 0 = given.id AND l.version = given.replaces AND l.ctid = (
                SELECT stored.ctid FROM "rheo_limits" stored
                WHERE stored.group_id = of_group AND stored.id BETWEEN given.id AND given.id ORDER BY stored.id DESC LIMIT 1);
            IF FOUND THEN
                written := written || given.id;
                CONTINUE;
            END IF;
            -- The swap is lost, unless the record has expired and been removed since the caller read it.
            PERFORM FROM "rheo_limits" l WHERE l.group_id = of_group AND l.id BETWEEN given.id AND given.id ORDER BY l.id DESC LIMIT 1;
            CONTINUE WHEN FOUND;
        END IF;
        INSERT INTO "rheo_limits" (group_id, id, version, expires, value) VALUES (of_group, given.id, given.version, given.expires, given.value)
        ON CONFLICT (group_id, id) DO NOTHING;
        IF FOUND THEN
            written := written || given.id;
        END IF;
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_sweep_group(of_group bigint, now bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    progress "rheo_cursors";
BEGIN
    FOR progress IN SELECT * FROM "rheo_cursors" stored WHERE stored.group_id = of_group AND stored.sweep_at <= now FOR UPDATE SKIP LOCKED LOOP
        PERFORM set_config('synchronous_commit', 'off', true);
        progress := "rheo_sweep_leases"(progress);
        PERFORM "rheo_save_cursor"(progress);
        IF NOT "rheo_needs_sweep"(progress, now) THEN
            PERFORM "rheo_refresh_stand_in"(progress);
        END IF;
    END LOOP;
END $$;
CREATE FUNCTION public.rheo_sweep_leases(INOUT progress public.rheo_cursors) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
DECLARE
    never        CONSTANT bigint := 9223372036854775807;
    first_expiry bigint;
BEGIN
    progress.expiry_floor := "rheo_find_expiry_floor"(progress);
    SELECT renewal.expires INTO first_expiry FROM "rheo_renewals_in"(progress) renewal
    WHERE renewal.expires < coalesce(progress.expiry_floor, never)
      AND renewal.claim = (SELECT lease.claim FROM "rheo_find_lease"(progress.group_id, progress.partition, renewal.sequence) lease)
    ORDER BY renewal.expires LIMIT 1;
    first_expiry := least(first_expiry, progress.expiry_floor);
    DELETE FROM "rheo_renewals" renewal WHERE renewal.group_id + 0 = progress.group_id AND renewal.ctid = ANY (ARRAY(
        SELECT passed.location FROM "rheo_renewals_in"(progress) passed WHERE passed.expires < coalesce(first_expiry, never)));
    progress.sweep_at := first_expiry;
END $$;
CREATE FUNCTION public.rheo_take_new(INOUT state public.rheo_fetch_state, request public.rheo_fetch_request, max_read integer, max_leased integer) RETURNS public.rheo_fetch_state
    LANGUAGE plpgsql
    AS $$
DECLARE
    queues_all CONSTANT boolean := max_leased = 0;
    progress   "rheo_cursors" := state.progress;
    page       record;   -- see read_new
    blocked    bigint[] := '{}';
    free       bigint[]; -- the sequences that are not blocked, ascending
    free_lanes bigint[];
    to_queue   "rheo_queued"[];
    leased     integer;
    deleted    bigint := 0;
BEGIN
    -- Read a page, and split it into free and blocked events.
    SELECT * INTO page FROM "rheo_read_new"(progress, request, max_read);
    free := coalesce(page.sequences, '{}');
    free_lanes := page.lanes;
    IF queues_all THEN
        blocked := free;
    ELSIF page.sequences IS NOT NULL AND "rheo_keys_can_block"(progress, request) THEN
        blocked := "rheo_find_blocked"(progress, request, page.sequences, page.lanes);
    END IF;
    IF cardinality(blocked) > 0 THEN
        SELECT coalesce(array_agg(event.sequence), '{}'), array_agg(event.lane) INTO free, free_lanes
        FROM unnest(page.sequences, page.lanes) AS event(sequence, lane) WHERE event.sequence NOT IN (SELECT unnest(blocked));
    END IF;
    -- If more are free than it may lease, end the page at the last lease. The events after that stay new.
    leased := least(cardinality(free), max_leased);
    IF cardinality(free) > leased THEN
        page.read_through := free[leased];
        page.selected := page.selected[:array_position(page.selected, free[leased])];
    END IF;
    IF leased > 0 THEN
        INSERT INTO "rheo_in_flight" (group_id, partition, sequence, lane, claim, consumer, expires, run_end)
        SELECT progress.group_id, progress.partition, event.sequence, event.lane, request.claim, request.consumer, request.expires,
               CASE WHEN free[leased] - free[1] >= leased THEN event.sequence -- the sequences have gaps, so each lease is a run of its own
                    WHEN event.sequence = free[1] THEN free[leased] END       -- all are one run, which fetched_events reads in one scan
        FROM unnest(free[:leased], free_lanes[:leased]) AS event(sequence, lane);
        progress.expiry_floor := least(progress.expiry_floor, request.expires);
    END IF;
    IF cardinality(blocked) > 0 THEN
        to_queue := ARRAY(
            SELECT "rheo_queued_row"(progress, event.sequence, event.lane) FROM unnest(page.sequences, page.lanes) AS event(sequence, lane)
            WHERE event.sequence <= page.read_through AND event.sequence IN (SELECT unnest(blocked)));
        progress := "rheo_change_queued"(progress, request.now, removed => NULL, added => to_queue);
    END IF;
    -- Count what it has passed, and only then move the cursor.
    IF request.types IS NULL AND request.conditions IS NULL THEN -- with a filter, a gap cannot be told from an event that is not selected
        deleted := page.read_through - page.read_after - coalesce(cardinality(page.selected), 0);
    END IF;
    state.last_sequence := page.last_sequence;
    state.remaining := state.remaining - leased;
    state.skipped := state.skipped + (page.read_through - progress.cursor) - leased - CASE WHEN queues_all THEN cardinality(blocked) ELSE 0 END;
    state.missed := state.missed + (page.read_after - progress.cursor) + deleted;
    state.deleted := state.deleted + deleted;
    progress.missed := progress.missed + (page.read_after - progress.cursor) + deleted;
    progress.cursor := page.read_through;
    state.progress := progress;
END $$;
CREATE FUNCTION public.rheo_take_with_note() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    UPDATE "rheo_ledgers" l SET taken = l.taken + 1 WHERE l.group_id = OLD.group_id AND l.partition = OLD.partition;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_to_uvarint(value bigint) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE
    one_byte CONSTANT bytea := decode('00', 'hex');
    data     bytea := '';
BEGIN
    WHILE value >= 128 LOOP
        data := data || set_byte(one_byte, 0, (value & 127)::integer + 128);
        value := value >> 7;
    END LOOP;
    RETURN data || set_byte(one_byte, 0, value::integer);
END $$;
CREATE FUNCTION public.rheo_turn_change(lane bigint, waits_since bigint) RETURNS public.rheo_queue_change
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT ROW(lane, NULL, 0, waits_since)::"rheo_queue_change"
$$;
CREATE FUNCTION public.rheo_undelayed_in_lane(progress public.rheo_cursors, in_lane bigint, from_sequence bigint) RETURNS SETOF public.rheo_queued
    LANGUAGE sql STABLE
    AS $$
    SELECT * FROM "rheo_queued" queued
    WHERE queued.lane = in_lane AND queued.due = 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.sequence
$$;
CREATE FUNCTION public.rheo_unschedule(of_stream bigint, events jsonb) RETURNS json
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    given   record;
    removed text;
    ids     text[];
BEGIN
    FOR given IN SELECT * FROM jsonb_to_recordset(events) AS e(key text, name text, version text) ORDER BY e.key, e.name LOOP
        DELETE FROM "rheo_scheduled" w
        WHERE w.stream_id = of_stream AND w.key = given.key AND w.name = given.name AND given.version IN ('', w.version)
        RETURNING w.id INTO removed;
        IF FOUND THEN
            ids := ids || removed;
        END IF;
    END LOOP;
    RETURN coalesce(to_json(ids), 'null');
END $$;
CREATE FUNCTION public.rheo_update_queues(INOUT progress public.rheo_cursors, now bigint, changes public.rheo_queue_change[], added_undelayed bigint[] DEFAULT NULL::bigint[], added_due bigint[] DEFAULT NULL::bigint[]) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
BEGIN
    WITH fresh AS MATERIALIZED (
        SELECT change.lane, coalesce(old.event_count, 0) + change.count_change AS event_count, lowest.sequence AS first_sequence,
               undelayed.sequence AS first_undelayed, delayed.due AS first_due, closed.until AS waits_since, kind.is_delayed,
               CASE WHEN change.waits_since IS NOT NULL THEN greatest(change.waits_since, head.due)
                    WHEN NOT kind.is_delayed AND NOT old.is_delayed THEN old.turn
                    ELSE greatest(least(old.turn, now), closed.until, head.due) END AS turn,
               coalesce(old.version - 1, 0) AS version,
               (SELECT match.ctid FROM "rheo_queues" match
                WHERE (match.group_id, match.partition, match.lane, match.is_delayed, match.turn, match.version)
                      = (old.group_id, old.partition, old.lane, old.is_delayed, old.turn, old.version) LIMIT 1) AS old_location
        FROM unnest(changes, added_undelayed, added_due) AS change(lane, first_sequence, count_change, waits_since, first_undelayed, first_due)
        LEFT JOIN LATERAL "rheo_find_queue"(progress, change.lane) old ON true
        LEFT JOIN LATERAL (
            SELECT sequence, due FROM "rheo_events_in_lane"(progress, change.lane, least(change.first_sequence, old.first_sequence)) LIMIT 1
        ) lowest ON true
        LEFT JOIN LATERAL (
            SELECT sequence FROM "rheo_undelayed_in_lane"(progress, change.lane, least(change.first_undelayed, old.first_undelayed)) LIMIT 1
        ) undelayed ON true
        LEFT JOIN LATERAL (
            SELECT due FROM "rheo_delayed_in_lane"(progress, change.lane, least(change.first_due, old.first_due)) LIMIT 1
        ) delayed ON true
        CROSS JOIN LATERAL (
            SELECT CASE WHEN "rheo_is_ordered_lane"(progress, change.lane) THEN lowest.due WHEN undelayed.sequence IS NULL THEN delayed.due ELSE 0 END AS due
        ) head
        CROSS JOIN LATERAL (SELECT coalesce(change.waits_since, old.waits_since) AS since) waits
        CROSS JOIN LATERAL (SELECT CASE WHEN waits.since > now THEN waits.since ELSE 0 END AS until) closed
        CROSS JOIN LATERAL (SELECT head.due > 0 OR closed.until > 0 AS is_delayed) kind
    ), removed AS (
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is
        -- compared, too; "+ 0" rules out its index.
        DELETE FROM "rheo_queues" queue WHERE queue.group_id + 0 = progress.group_id AND queue.ctid = ANY (ARRAY(SELECT old_location FROM fresh))
        RETURNING true
    ), written AS (
        INSERT INTO "rheo_queues" (group_id, partition, lane, event_count, first_sequence, first_undelayed, first_due, waits_since, turn, is_delayed, version)
        SELECT progress.group_id, progress.partition, lane, event_count, first_sequence, first_undelayed, first_due, waits_since, turn, is_delayed, version
        FROM fresh
        WHERE first_sequence IS NOT NULL AND (SELECT count(*) FROM removed) >= 0 -- delete first: before migration 29, lanes are unique
        RETURNING turn, is_delayed
    )
    SELECT least(progress.first_ready_turn, min(turn) FILTER (WHERE NOT is_delayed)),
           least(progress.first_delayed_turn, min(turn) FILTER (WHERE is_delayed))
    INTO progress.first_ready_turn, progress.first_delayed_turn FROM written;
    -- These are statements of their own, because the one above does not see its own writes.
    SELECT (SELECT turn FROM "rheo_queues_by_turn"(progress, delayed => false, from_turn => progress.first_ready_turn) LIMIT 1),
           (SELECT queued.sequence FROM "rheo_queued" queued
            WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence >= progress.first_queued
            ORDER BY queued.sequence LIMIT 1)
    INTO progress.first_ready_turn, progress.first_queued;
    -- A lane with a late retry leaves a dead row at that turn whenever it becomes ready. While a queue is ready, the
    -- partition is due anyway, so a mark in the future may stay too low, and nobody has to read these rows.
    IF progress.first_delayed_turn <= now OR (progress.first_delayed_turn > now AND progress.first_ready_turn IS NULL) THEN
        SELECT turn INTO progress.first_delayed_turn FROM "rheo_queues_by_turn"(progress, delayed => true, from_turn => progress.first_delayed_turn) LIMIT 1;
    END IF;
END $$;
CREATE FUNCTION public.rheo_uvarint(data bytea, INOUT pos integer, OUT value bigint) RETURNS record
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE
    byte  integer;
    shift integer := 0;
BEGIN
    value := 0;
    LOOP
        byte := get_byte(data, pos);
        pos := pos + 1;
        value := value | ((byte & 127)::bigint << shift);
        EXIT WHEN byte < 128;
        shift := shift + 7;
    END LOOP;
END $$;
CREATE TABLE public.rheo_waiting (
    set_id bigint NOT NULL,
    group_id bigint NOT NULL,
    first bigint NOT NULL,
    last bigint NOT NULL,
    lane bigint NOT NULL,
    rank bigint NOT NULL,
    turn bigint NOT NULL,
    due bigint NOT NULL,
    partition integer NOT NULL,
    attempt integer NOT NULL,
    reason text NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='500');
CREATE FUNCTION public.rheo_waiting_from_rank(of_set bigint, lanes bigint[], from_rank bigint, most bigint) RETURNS SETOF public.rheo_waiting
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY
    SELECT w.* FROM unnest(lanes) AS n
    CROSS JOIN LATERAL (
        SELECT * FROM "rheo_waiting" w WHERE w.set_id = of_set AND w.lane = n AND w.rank >= 0 AND w.rank >= from_rank ORDER BY w.rank, w.last LIMIT most
    ) w;
END $$;
CREATE FUNCTION public.rheo_waiting_heads(of_set bigint, start bigint, most bigint) RETURNS SETOF public.rheo_waiting
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY SELECT * FROM "rheo_waiting" w WHERE w.set_id = of_set AND w.turn > 0 AND w.turn >= start ORDER BY w.turn, w.last LIMIT most;
END $$;
CREATE FUNCTION public.rheo_waiting_in_lanes(of_set bigint, lanes bigint[], most bigint) RETURNS SETOF public.rheo_waiting
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY
    SELECT w.* FROM unnest(lanes) AS n
    CROSS JOIN LATERAL (SELECT * FROM "rheo_waiting" w WHERE w.set_id = of_set AND w.lane = n AND w.rank >= 0 ORDER BY w.rank, w.last LIMIT most) w;
END $$;
CREATE FUNCTION public.rheo_waiting_rows(of_set bigint, start bigint, most bigint) RETURNS SETOF public.rheo_waiting
    LANGUAGE plpgsql STABLE STRICT ROWS 10
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
    RETURN QUERY SELECT * FROM "rheo_waiting" w WHERE w.set_id = of_set AND w.last >= start ORDER BY w.last LIMIT most;
END $$;
CREATE FUNCTION public.rheo_waits_for_keys(progress public.rheo_cursors, last_sequence bigint, request public.rheo_fetch_request) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    IF NOT "rheo_keys_can_block"(progress, request)
       OR progress.cursor < last_sequence -- there are new events
       OR request.for_suspect             -- it also takes events whose queue is not due
       OR "rheo_needs_sweep"(progress, request.now)
       OR "rheo_needs_reorder"(progress, request.ordering) THEN
        RETURN false;
    END IF;
    RETURN cardinality("rheo_due_lanes"(progress, request, expired_sequences => '{}', with_delayed => true, max_lanes => 1)) = 0;
END $$;
CREATE FUNCTION public.rheo_write_stand_in(progress public.rheo_cursors, lowest_open bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    plain_format  CONSTANT integer := 1;
    missed_format CONSTANT integer := 3;  -- has the count of missed events after the cursor
    flag_gap      CONSTANT integer := 2;  -- finished events come before the range
    flag_long     CONSTANT integer := 4;  -- the range has several events
    flag_short    CONSTANT integer := 16; -- it has no due time
    never         CONSTANT bigint := 9223372036854775807;
    gap           CONSTANT bigint := lowest_open - 1;
    range_length  CONSTANT bigint := progress.cursor - lowest_open + 1;
    numbers       bigint[];
    encoded       bytea;
BEGIN
    numbers := CASE WHEN progress.missed > 0 THEN ARRAY[missed_format, progress.cursor, progress.missed] ELSE ARRAY[plain_format, progress.cursor] END;
    IF lowest_open IS NULL THEN
        numbers := numbers || 0::bigint; -- no range
    ELSE
        numbers := numbers || ARRAY[
            1, -- one range
            flag_short + CASE WHEN gap > 0 THEN flag_gap ELSE 0 END + CASE WHEN range_length > 1 THEN flag_long ELSE 0 END,
            CASE WHEN gap > 0 THEN gap - 1 END, -- a null is not encoded
            CASE WHEN range_length > 1 THEN range_length - 2 END];
    END IF;
    SELECT string_agg("rheo_to_uvarint"(number), '') INTO encoded FROM unnest(numbers) number;
    encoded := encoded || "rheo_checksum"(encoded);
    UPDATE "rheo_ledgers" summary
    SET ledger = encoded, cursor = progress.cursor,
        frontier = coalesce(lowest_open - 1, progress.cursor),         -- the committed offset
        stand_in = coalesce(summary.stand_in, 0) + 1,                  -- or the trigger guard_stand_in would refuse the write
        version = 1 + (random() * 4e18)::bigint,                       -- invalidates the ledgers that processes have cached
        due = CASE WHEN lowest_open IS NULL THEN never ELSE 0 END,     -- the range is available at once,
        held = '-9223372036854775808', leases = NULL, tail = NULL      -- and nothing is leased
    WHERE summary.group_id = progress.group_id AND summary.partition = progress.partition AND (summary.stand_in IS NULL OR summary.ledger <> encoded);
END $$;
CREATE FUNCTION public.rheo_zigzag(value bigint) RETURNS bigint
    LANGUAGE sql IMMUTABLE STRICT
    AS $$
    SELECT ((value >> 1) & 9223372036854775807) # -(value & 1)
$$;
CREATE TABLE public.rheo_acked (
    group_id bigint NOT NULL,
    sequence bigint NOT NULL,
    claim bigint NOT NULL,
    taken bigint NOT NULL,
    partition integer NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0');
CREATE TABLE public.rheo_events (
    stream_id bigint NOT NULL,
    sequence bigint NOT NULL,
    ts timestamp with time zone NOT NULL,
    partition integer NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    metadata jsonb,
    payload jsonb,
    indexed_stream bigint
);
CREATE TABLE public.rheo_groups (
    id bigint NOT NULL,
    stream_id bigint NOT NULL,
    name text COLLATE pg_catalog."C",
    created_at timestamp with time zone NOT NULL,
    config jsonb NOT NULL,
    seen_at timestamp with time zone DEFAULT now() NOT NULL,
    in_rows boolean DEFAULT false NOT NULL
);
CREATE TABLE public.rheo_kept (
    stream_id bigint NOT NULL,
    sequence bigint NOT NULL,
    ts timestamp with time zone NOT NULL,
    partition integer NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    metadata jsonb,
    payload jsonb NOT NULL
);
CREATE TABLE public.rheo_rejected (
    group_id bigint NOT NULL,
    sequence bigint NOT NULL,
    rejected_at timestamp with time zone NOT NULL,
    partition integer NOT NULL,
    attempts integer NOT NULL,
    reason text NOT NULL
);
CREATE TABLE public.rheo_streams (
    id bigint NOT NULL,
    name text COLLATE pg_catalog."C",
    partitions integer NOT NULL,
    created_at timestamp with time zone NOT NULL,
    config jsonb DEFAULT '{}'::jsonb NOT NULL
);
CREATE VIEW public.rheo_dead_letters AS
 SELECT s.name AS stream,
    g.name AS "group",
    d.partition,
    d.sequence,
    COALESCE(e.id, k.id) AS id,
    COALESCE(e.key, k.key) AS key,
    COALESCE(e.type, k.type) AS type,
    d.attempts,
    d.reason,
    d.rejected_at AS failed_at,
    COALESCE(e.metadata, k.metadata) AS metadata,
    COALESCE(e.payload, k.payload) AS payload
   FROM ((((public.rheo_rejected d
     JOIN public.rheo_groups g ON (((g.id = d.group_id) AND (g.name IS NOT NULL))))
     JOIN public.rheo_streams s ON ((s.id = g.stream_id)))
     LEFT JOIN public.rheo_events e ON (((e.stream_id = g.stream_id) AND (e.partition = d.partition) AND (e.sequence = d.sequence))))
     LEFT JOIN public.rheo_kept k ON (((k.stream_id = g.stream_id) AND (k.partition = d.partition) AND (k.sequence = d.sequence))));
CREATE TABLE public.rheo_scheduled (
    stream_id bigint NOT NULL,
    due timestamp with time zone NOT NULL,
    ts timestamp with time zone,
    partition integer NOT NULL,
    bytes integer NOT NULL,
    version text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    metadata jsonb,
    payload jsonb NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='500');
CREATE VIEW public.rheo_due AS
 SELECT s.name AS stream,
    d.events,
    d.oldest
   FROM (public.rheo_streams s
     CROSS JOIN LATERAL ( SELECT count(*) AS events,
            min(w.due) AS oldest
           FROM public.rheo_scheduled w
          WHERE ((w.stream_id = s.id) AND (w.due > '-infinity'::timestamp with time zone) AND (w.due <= statement_timestamp()))) d)
  WHERE (s.name IS NOT NULL);
ALTER TABLE public.rheo_groups ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.rheo_groups_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.rheo_ledgers (
    group_id bigint NOT NULL,
    version bigint DEFAULT 0 NOT NULL,
    cursor bigint NOT NULL,
    frontier bigint NOT NULL,
    due bigint DEFAULT '9223372036854775807'::bigint NOT NULL,
    held bigint DEFAULT '-9223372036854775808'::bigint NOT NULL,
    partition integer NOT NULL,
    ledger bytea DEFAULT '\x'::bytea NOT NULL,
    taken bigint DEFAULT 0 NOT NULL,
    leases int8multirange,
    tail jsonb,
    stand_in bigint
)
WITH (fillfactor='30', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0');
ALTER TABLE ONLY public.rheo_ledgers ALTER COLUMN ledger SET STORAGE EXTERNAL;
CREATE TABLE public.rheo_limits (
    group_id bigint NOT NULL,
    id bigint NOT NULL,
    version bigint NOT NULL,
    expires bigint NOT NULL,
    value text NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.01', autovacuum_vacuum_threshold='500');
CREATE TABLE public.rheo_partitions (
    stream_id bigint NOT NULL,
    partition integer NOT NULL,
    high bigint DEFAULT 0 NOT NULL,
    first bigint DEFAULT 1 NOT NULL,
    indexed_stream bigint
)
WITH (fillfactor='30', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0');
CREATE TABLE public.rheo_pending (
    serial bigint NOT NULL,
    stream_id bigint NOT NULL,
    ts timestamp with time zone NOT NULL,
    partition integer NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    metadata jsonb,
    payload jsonb NOT NULL,
    new_id boolean DEFAULT false NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0');
CREATE VIEW public.rheo_lag AS
 WITH saturated AS MATERIALIZED (
         SELECT listed.digest[1] AS digest
           FROM (((public.rheo_limits b
             CROSS JOIN LATERAL ( SELECT (replace(b.value, '\u0000'::text, '\u0020'::text))::jsonb AS record
                 OFFSET 0) h)
             CROSS JOIN LATERAL unnest(ARRAY( SELECT jsonb_path_query(h.record, '$."groups"[*]?(@."concurrency" > 0)'::jsonpath) AS jsonb_path_query)) entry(entry))
             CROSS JOIN LATERAL regexp_matches((entry.entry ->> 'digests'::text), repeat('.'::text, 8), 'g'::text) listed(digest))
          WHERE ((b.group_id = 0) AND (b.version > (public.rheo_store_time(NULL::bigint) - 45000000)) AND (((h.record ->> 'uptime'::text))::bigint >= 10000) AND (COALESCE(((h.record #>> ARRAY['activity'::text, listed.digest[1], 'n'::text, '4'::text]))::bigint, (0)::bigint) < 3))
          GROUP BY listed.digest[1]
         HAVING (sum(((h.record #>> ARRAY['activity'::text, listed.digest[1], 'd'::text, '5'::text]))::bigint) >= ((850000)::numeric * sum(((entry.entry ->> 'concurrency'::text))::bigint)))
        )
 SELECT s.name AS stream,
    g.name AS "group",
    l.partition,
    f.frontier,
    p.high AS last,
    (GREATEST((p.high - f.frontier), (0)::bigint) + COALESCE(w.events, (0)::bigint)) AS lag,
    ((n.not_reached + r.in_flight) + r.retrying) AS unfinished,
    r.in_flight,
    r.retrying,
    COALESCE(e.ts, k.ts, w.oldest) AS oldest_unfinished,
    n.not_reached,
    (o.undelayed - n.waiting_for_key) AS ready,
    r.waiting_for_time,
    n.waiting_for_key,
    r.estimated,
    (GREATEST(LEAST((a.free)::numeric, (LEAST(NULLIF(ceil(c.rate), (0)::numeric), ((c.max_concurrent)::numeric - sum(r.in_flight) OVER whole_group)) - (sum(a.free) OVER so_far - (a.free)::numeric))), (0)::numeric))::bigint AS claimable
   FROM (((((((((((((public.rheo_ledgers l
     JOIN public.rheo_groups g ON ((g.id = l.group_id)))
     JOIN public.rheo_streams s ON ((s.id = g.stream_id)))
     JOIN public.rheo_partitions p ON (((p.stream_id = g.stream_id) AND (p.partition = l.partition))))
     CROSS JOIN ( SELECT public.rheo_store_time(NULL::bigint) AS now) t)
     CROSS JOIN LATERAL ( SELECT (g.config ->> 'ordering'::text) AS ordering,
            COALESCE((((g.config ->> 'max_per_key'::text))::integer > 0), false) AS has_max_per_key,
            ((g.config ->> 'max_concurrent'::text))::integer AS max_concurrent,
            COALESCE((((((g.config -> 'rate'::text) ->> 'events'::text))::numeric * '1000000000'::numeric) / NULLIF((((g.config -> 'rate'::text) ->> 'per'::text))::numeric, (0)::numeric)), (0)::numeric) AS rate,
            COALESCE(((((g.config -> 'rate_per_key'::text) ->> 'events'::text))::integer > 0), false) AS has_rate_per_key,
            ((((g.config -> 'announced'::text) -> 'key_pause'::text) IS NOT NULL) OR COALESCE(((((g.config -> 'announced'::text) ->> 'waits_until'::text))::bigint > t.now), false)) AS has_waits) c)
     CROSS JOIN LATERAL ( SELECT o_1.cursor,
            COALESCE((o_1.lowest - 1), o_1.cursor) AS frontier,
            o_1.in_flight,
            o_1.retrying,
            o_1.behind,
            o_1.waiting_for_time,
            o_1.waiting_for_key,
            o_1.estimated
           FROM public.rheo_count_for_view(l.group_id, l.partition, l.version, g.config, t.now) o_1(cursor, lowest, in_flight, retrying, behind, waiting_for_time, waiting_for_key, estimated)
          WHERE g.in_rows
        UNION ALL
         SELECT l.cursor,
            l.frontier,
            o_1.in_flight,
            o_1.retrying,
            o_1.behind,
            o_1.waiting_for_time,
            o_1.waiting_for_key,
            o_1.estimated
           FROM public.rheo_count_ledger(l.ledger, t.now) o_1(in_flight, retrying, behind, waiting_for_time, waiting_for_key, estimated)
          WHERE (NOT g.in_rows)) r)
     CROSS JOIN LATERAL ( SELECT
                CASE
                    WHEN (r.frontier = r.cursor) THEN GREATEST(r.frontier, (p.first - 1))
                    ELSE r.frontier
                END AS frontier) f)
     LEFT JOIN public.rheo_events e ON (((e.stream_id = g.stream_id) AND (e.partition = l.partition) AND (e.sequence = (f.frontier + 1)))))
     LEFT JOIN public.rheo_kept k ON (((k.stream_id = g.stream_id) AND (k.partition = l.partition) AND (k.sequence = (f.frontier + 1)))))
     LEFT JOIN ( SELECT w_1.stream_id,
            w_1.partition,
            count(*) AS events,
            min(w_1.ts) AS oldest
           FROM public.rheo_pending w_1
          GROUP BY w_1.stream_id, w_1.partition) w ON (((w.stream_id = g.stream_id) AND (w.partition = l.partition))))
     CROSS JOIN LATERAL ( SELECT (r.retrying - r.waiting_for_time) AS undelayed,
            ((r.in_flight + r.waiting_for_time) > 0) AS is_busy) o)
     CROSS JOIN LATERAL ( SELECT (GREATEST((p.high - GREATEST(r.cursor, (p.first - 1))), (0)::bigint) + COALESCE(w.events, (0)::bigint)) AS not_reached,
                CASE
                    WHEN (g.in_rows OR (NOT r.estimated)) THEN r.waiting_for_key
                    WHEN (o.is_busy AND (c.ordering = 'partition'::text)) THEN o.undelayed
                    WHEN ((o.is_busy AND (c.ordering = 'key'::text)) OR ((r.in_flight > 0) AND c.has_max_per_key)) THEN LEAST(r.behind, o.undelayed)
                    WHEN ((c.rate <= (0)::numeric) AND (NOT c.has_rate_per_key) AND (NOT c.has_waits)) THEN (0)::bigint
                    WHEN ((c.rate > (0)::numeric) AND (NOT c.has_rate_per_key) AND (o.undelayed > r.waiting_for_key)) THEN (0)::bigint
                    ELSE r.waiting_for_key
                END AS waiting_for_key) n)
     CROSS JOIN LATERAL ( SELECT
                CASE
                    WHEN (((g.config ->> 'paused_until'::text))::bigint > t.now) THEN (0)::bigint
                    WHEN (( SELECT (((b.value)::jsonb ->> 'throttled_until'::text))::bigint AS int8
                       FROM public.rheo_limits b
                      WHERE ((b.group_id = g.id) AND (b.id = 0))) > t.now) THEN (0)::bigint
                    WHEN ((c.ordering = 'partition'::text) AND (((r.in_flight + r.waiting_for_time) + n.waiting_for_key) > 0)) THEN (0)::bigint
                    WHEN ((n.waiting_for_key > 0) AND ((c.ordering = 'key'::text) OR c.has_max_per_key) AND ("left"(encode(sha256(((convert_to(s.name, 'UTF8'::name) || decode('00'::text, 'hex'::text)) || convert_to(g.name, 'UTF8'::name))), 'base64'::text), 8) IN ( SELECT saturated.digest
                       FROM saturated))) THEN (n.not_reached + o.undelayed)
                    ELSE ((n.not_reached + o.undelayed) - n.waiting_for_key)
                END AS free) a)
  WINDOW whole_group AS (PARTITION BY s.name, g.name), so_far AS (PARTITION BY s.name, g.name ORDER BY l.partition);
CREATE VIEW public.rheo_leases AS
 SELECT s.name AS stream,
    g.name AS "group",
    l.partition,
    r.from_sequence,
    r.to_sequence,
        CASE
            WHEN (r.state = 'available'::text) THEN 'retrying'::text
            WHEN (public.rheo_instant(r.at_micros) <= clock_timestamp()) THEN 'expired'::text
            ELSE 'in flight'::text
        END AS state,
    r.attempt,
    NULLIF(r.consumer, ''::text) AS consumer,
    NULLIF(r.claim, ''::text) AS claim,
        CASE
            WHEN (r.state = 'leased'::text) THEN public.rheo_instant(r.at_micros)
            ELSE NULL::timestamp with time zone
        END AS expires_at,
        CASE
            WHEN ((r.state = 'available'::text) AND (r.at_micros > 0)) THEN public.rheo_instant(r.at_micros)
            ELSE NULL::timestamp with time zone
        END AS retry_at,
    NULLIF(r.reason, ''::text) AS last_error
   FROM ((((public.rheo_ledgers l
     JOIN public.rheo_groups g ON ((g.id = l.group_id)))
     JOIN public.rheo_streams s ON ((s.id = g.stream_id)))
     CROSS JOIN LATERAL public.rheo_split_ledger(l.ledger) x(set_id, events, runs))
     CROSS JOIN LATERAL ( SELECT rheo_ledger_runs.from_sequence,
            rheo_ledger_runs.to_sequence,
            rheo_ledger_runs.state,
            rheo_ledger_runs.attempt,
            rheo_ledger_runs.at_micros,
            rheo_ledger_runs.claim,
            rheo_ledger_runs.consumer,
            rheo_ledger_runs.reason
           FROM public.rheo_ledger_runs(x.runs) rheo_ledger_runs(from_sequence, to_sequence, state, attempt, at_micros, claim, consumer, reason)
          WHERE (NOT g.in_rows)
        UNION ALL
         SELECT w.first,
            w.last,
            'available'::text,
            w.attempt,
            w.due,
            ''::text,
            ''::text,
            w.reason
           FROM public.rheo_waiting w
          WHERE (w.set_id = x.set_id)
        UNION ALL
         SELECT min(o.sequence) AS min,
            max(o.sequence) AS max,
                CASE
                    WHEN (o.claim IS NULL) THEN 'available'::text
                    ELSE 'leased'::text
                END AS "case",
            (o.attempts + ((o.claim IS NOT NULL))::integer),
            o.until,
            lpad(to_hex(o.claim), 16, '0'::text) AS lpad,
            o.consumer,
            o.reason
           FROM ( SELECT e.sequence,
                    e.attempts,
                    e.reason,
                    e.consumer,
                    e.claim,
                    e.until,
                    (e.sequence - row_number() OVER (PARTITION BY e.claim, e.attempts, e.until, e.consumer, e.reason ORDER BY e.sequence)) AS run
                   FROM (public.rheo_cursors c
                     CROSS JOIN LATERAL ( SELECT f.sequence,
                            f.attempts,
                            f.reason,
                            f.consumer,
                            f.claim,
                            COALESCE(( SELECT n.expires
                                   FROM public.rheo_renewals n
                                  WHERE ((n.group_id = f.group_id) AND (n.partition = f.partition) AND (n.sequence = f.sequence) AND (n.claim = f.claim))), f.expires) AS until
                           FROM public.rheo_in_flight f
                          WHERE ((f.group_id = c.group_id) AND (f.partition = c.partition) AND (f.expires >= 0) AND (f.expires >= c.expiry_floor))
                        UNION ALL
                         SELECT f.sequence,
                            f.attempts,
                            f.reason,
                            f.consumer,
                            f.claim,
                            n.expires
                           FROM (public.rheo_renewals n
                             JOIN LATERAL ( SELECT f_1.group_id,
                                    f_1.sequence,
                                    f_1.lane,
                                    f_1.claim,
                                    f_1.expires,
                                    f_1.run_end,
                                    f_1.partition,
                                    f_1.attempts,
                                    f_1.strikes,
                                    f_1.is_alone,
                                    f_1.is_held,
                                    f_1.is_woken,
                                    f_1.is_given_up,
                                    f_1.consumer,
                                    f_1.reason
                                   FROM public.rheo_in_flight f_1
                                  WHERE ((f_1.sequence = n.sequence) AND (f_1.group_id = n.group_id) AND (f_1.partition = n.partition))
                                 LIMIT 1) f ON (((f.claim = n.claim) AND ((f.expires >= c.expiry_floor) IS NOT TRUE))))
                          WHERE ((n.group_id = c.group_id) AND (n.partition = c.partition) AND (n.expires >= 0) AND (n.expires >= c.sweep_at))
                        UNION ALL
                         SELECT q.sequence,
                            q.attempts,
                            q.reason,
                            ''::text,
                            NULL::bigint,
                            q.due
                           FROM public.rheo_queued q
                          WHERE ((c.queued_count > 0) AND (q.group_id = c.group_id) AND (q.partition = c.partition) AND (q.sequence >= c.first_queued))) e)
                  WHERE ((c.group_id = l.group_id) AND (c.partition = l.partition))) o
          GROUP BY o.claim, o.attempts, o.until, o.consumer, o.reason, o.run) r);
CREATE TABLE public.rheo_migrations (
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE public.rheo_noted (
    claim bigint NOT NULL,
    sequence bigint NOT NULL,
    group_id bigint NOT NULL,
    partition integer NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000', vacuum_truncate='false');
ALTER TABLE public.rheo_pending ALTER COLUMN serial ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.rheo_pending_serial_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.rheo_rejected_counts (
    group_id bigint NOT NULL,
    letters bigint NOT NULL,
    partition integer NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE public.rheo_streams ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.rheo_streams_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.rheo_survivors (
    group_id bigint NOT NULL,
    sequence bigint NOT NULL,
    claim bigint NOT NULL,
    partition integer NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0');
CREATE TABLE public.rheo_time_marks (
    stream_id bigint NOT NULL,
    first bigint NOT NULL,
    last bigint NOT NULL,
    oldest bigint NOT NULL,
    newest bigint NOT NULL,
    partition integer NOT NULL
);
CREATE TABLE public.rheo_use_ledgers (
    id boolean DEFAULT true NOT NULL,
    CONSTRAINT rheo_use_ledgers_id_check CHECK (id)
);
INSERT INTO public.rheo_cursors VALUES (1141061616, 0, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 1, true);
INSERT INTO public.rheo_cursors VALUES (1141061616, 2, 0, 2, 1, 0, 1, NULL, 1830903983758692, 1799371583735410, 1799371583735410, NULL, 2, true);
INSERT INTO public.rheo_cursors VALUES (1141061616, 1, 0, 0, 0, 0, NULL, NULL, NULL, 1799371583866064, 1799371583866064, NULL, 0, true);
INSERT INTO public.rheo_cursors VALUES (1615415744, 91, 0, 70, 70, 0, 1, NULL, 1830903985065087, 1799371585023882, 1799371585023882, NULL, 0, false);
INSERT INTO public.rheo_cursors VALUES (2093636923, 91, 0, 90, 70, 0, 1, NULL, 1830903985976586, 1799371585958812, 1799371585958812, NULL, 0, true);
INSERT INTO public.rheo_cursors VALUES (1665201408, 12, 0, 0, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, false);
INSERT INTO public.rheo_cursors VALUES (1517364574, 8, 0, 1, 1, 0, 5, NULL, 1830903987036650, 1799367987428512, 1799367987428512, NULL, 0, false);
INSERT INTO public.rheo_events VALUES (1606089187, 1, '2027-01-08 00:26:23.247876+00', 2, 'v-1', 'alice', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1606089187, 1, '2027-01-08 00:26:23.861855+00', 0, 'v-3', 'bob', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1606089187, 2, '2027-01-08 00:26:23.861851+00', 2, 'v-2', 'alice', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1606089187, 2, '2027-01-08 00:26:24.169959+00', 0, 'v-4', 'bob', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1758074114, 1, '2027-01-08 00:26:24.201198+00', 1, 'r-0', '', '', NULL, NULL, NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 1, '2027-01-08 00:26:24.997085+00', 0, 'm-1', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 2, '2027-01-08 00:26:24.997089+00', 0, 'm-2', 'k-2', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 3, '2027-01-08 00:26:24.997089+00', 0, 'm-3', 'k-3', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 4, '2027-01-08 00:26:24.997089+00', 0, 'm-4', 'k-4', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 5, '2027-01-08 00:26:24.99709+00', 0, 'm-5', 'k-5', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 6, '2027-01-08 00:26:24.99709+00', 0, 'm-6', 'k-6', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 7, '2027-01-08 00:26:24.99709+00', 0, 'm-7', 'k-7', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 8, '2027-01-08 00:26:24.99709+00', 0, 'm-8', 'k-8', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 9, '2027-01-08 00:26:24.99709+00', 0, 'm-9', 'k-9', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 10, '2027-01-08 00:26:24.99709+00', 0, 'm-10', 'k-10', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 11, '2027-01-08 00:26:24.997091+00', 0, 'm-11', 'k-11', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 12, '2027-01-08 00:26:24.997091+00', 0, 'm-12', 'k-12', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 13, '2027-01-08 00:26:24.997091+00', 0, 'm-13', 'k-13', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 14, '2027-01-08 00:26:24.997091+00', 0, 'm-14', 'k-14', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 15, '2027-01-08 00:26:24.997091+00', 0, 'm-15', 'k-15', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 16, '2027-01-08 00:26:24.997092+00', 0, 'm-16', 'k-16', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 17, '2027-01-08 00:26:24.997092+00', 0, 'm-17', 'k-17', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 18, '2027-01-08 00:26:24.997092+00', 0, 'm-18', 'k-18', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 19, '2027-01-08 00:26:24.997092+00', 0, 'm-19', 'k-19', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 20, '2027-01-08 00:26:24.997092+00', 0, 'm-20', 'k-20', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 21, '2027-01-08 00:26:24.997092+00', 0, 'm-21', 'k-21', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 22, '2027-01-08 00:26:24.997093+00', 0, 'm-22', 'k-22', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 23, '2027-01-08 00:26:24.997093+00', 0, 'm-23', 'k-23', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 24, '2027-01-08 00:26:24.997093+00', 0, 'm-24', 'k-24', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 25, '2027-01-08 00:26:24.997093+00', 0, 'm-25', 'k-25', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 26, '2027-01-08 00:26:24.997093+00', 0, 'm-26', 'k-26', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 27, '2027-01-08 00:26:24.997094+00', 0, 'm-27', 'k-27', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 28, '2027-01-08 00:26:24.997094+00', 0, 'm-28', 'k-28', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 29, '2027-01-08 00:26:24.997094+00', 0, 'm-29', 'k-29', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 30, '2027-01-08 00:26:24.997094+00', 0, 'm-30', 'k-30', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 31, '2027-01-08 00:26:24.997094+00', 0, 'm-31', 'k-31', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 32, '2027-01-08 00:26:24.997094+00', 0, 'm-32', 'k-32', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 33, '2027-01-08 00:26:24.997095+00', 0, 'm-33', 'k-33', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 34, '2027-01-08 00:26:24.997095+00', 0, 'm-34', 'k-34', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 35, '2027-01-08 00:26:24.997095+00', 0, 'm-35', 'k-35', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 36, '2027-01-08 00:26:24.997095+00', 0, 'm-36', 'k-36', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 37, '2027-01-08 00:26:24.997095+00', 0, 'm-37', 'k-37', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 38, '2027-01-08 00:26:24.997095+00', 0, 'm-38', 'k-38', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 39, '2027-01-08 00:26:24.997096+00', 0, 'm-39', 'k-39', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 40, '2027-01-08 00:26:24.997096+00', 0, 'm-40', 'k-40', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 41, '2027-01-08 00:26:24.997096+00', 0, 'm-41', 'k-41', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 42, '2027-01-08 00:26:24.997096+00', 0, 'm-42', 'k-42', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 43, '2027-01-08 00:26:24.997096+00', 0, 'm-43', 'k-43', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 44, '2027-01-08 00:26:24.997096+00', 0, 'm-44', 'k-44', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 45, '2027-01-08 00:26:24.997097+00', 0, 'm-45', 'k-45', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 46, '2027-01-08 00:26:24.997097+00', 0, 'm-46', 'k-46', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 47, '2027-01-08 00:26:24.997097+00', 0, 'm-47', 'k-47', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 48, '2027-01-08 00:26:24.997097+00', 0, 'm-48', 'k-48', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 49, '2027-01-08 00:26:24.997097+00', 0, 'm-49', 'k-49', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 50, '2027-01-08 00:26:24.997097+00', 0, 'm-50', 'k-50', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 51, '2027-01-08 00:26:24.997098+00', 0, 'm-51', 'k-51', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 52, '2027-01-08 00:26:24.997098+00', 0, 'm-52', 'k-52', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 53, '2027-01-08 00:26:24.997098+00', 0, 'm-53', 'k-53', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 54, '2027-01-08 00:26:24.997098+00', 0, 'm-54', 'k-54', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 55, '2027-01-08 00:26:24.997098+00', 0, 'm-55', 'k-55', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 56, '2027-01-08 00:26:24.997099+00', 0, 'm-56', 'k-56', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 57, '2027-01-08 00:26:24.997099+00', 0, 'm-57', 'k-57', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 58, '2027-01-08 00:26:24.997099+00', 0, 'm-58', 'k-58', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 59, '2027-01-08 00:26:24.997099+00', 0, 'm-59', 'k-59', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 60, '2027-01-08 00:26:24.997099+00', 0, 'm-60', 'k-60', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 61, '2027-01-08 00:26:24.997099+00', 0, 'm-61', 'k-61', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 62, '2027-01-08 00:26:24.9971+00', 0, 'm-62', 'k-62', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 63, '2027-01-08 00:26:24.9971+00', 0, 'm-63', 'k-63', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 64, '2027-01-08 00:26:24.9971+00', 0, 'm-64', 'k-64', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 65, '2027-01-08 00:26:24.9971+00', 0, 'm-65', 'k-65', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 66, '2027-01-08 00:26:24.9971+00', 0, 'm-66', 'k-66', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 67, '2027-01-08 00:26:24.997101+00', 0, 'm-67', 'k-67', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 68, '2027-01-08 00:26:24.997101+00', 0, 'm-68', 'k-68', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 69, '2027-01-08 00:26:24.997101+00', 0, 'm-69', 'k-69', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 70, '2027-01-08 00:26:24.997101+00', 0, 'm-70', 'k-70', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 71, '2027-01-08 00:26:26.499867+00', 0, 'm-71', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 72, '2027-01-08 00:26:26.499871+00', 0, 'm-72', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 73, '2027-01-08 00:26:26.499871+00', 0, 'm-73', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 74, '2027-01-08 00:26:26.499872+00', 0, 'm-74', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 75, '2027-01-08 00:26:26.499872+00', 0, 'm-75', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 76, '2027-01-08 00:26:26.499872+00', 0, 'm-76', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 77, '2027-01-08 00:26:26.499872+00', 0, 'm-77', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 78, '2027-01-08 00:26:26.499872+00', 0, 'm-78', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 79, '2027-01-08 00:26:26.499873+00', 0, 'm-79', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 80, '2027-01-08 00:26:26.499873+00', 0, 'm-80', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 81, '2027-01-08 00:26:26.499873+00', 0, 'm-81', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 82, '2027-01-08 00:26:26.499873+00', 0, 'm-82', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 83, '2027-01-08 00:26:26.499873+00', 0, 'm-83', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 84, '2027-01-08 00:26:26.499874+00', 0, 'm-84', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 85, '2027-01-08 00:26:26.499874+00', 0, 'm-85', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 86, '2027-01-08 00:26:26.499874+00', 0, 'm-86', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 87, '2027-01-08 00:26:26.499874+00', 0, 'm-87', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 88, '2027-01-08 00:26:26.499874+00', 0, 'm-88', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 89, '2027-01-08 00:26:26.499874+00', 0, 'm-89', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 90, '2027-01-08 00:26:26.499875+00', 0, 'm-90', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1346230465, 91, '2027-01-08 00:26:26.499875+00', 0, 'm-91', 'k-91', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1109544340, 4, '2026-03-14 09:30:04.123456+00', 0, 'o-4', 'zoë-4', 'order.placed', '{"tenant": "a"}', '[4]', 1109544340);
INSERT INTO public.rheo_events VALUES (1109544340, 5, '2026-03-14 09:30:05.123456+00', 0, 'o-5', 'zoë-5', 'order.placed', '{"tenant": "a"}', '[5]', 1109544340);
INSERT INTO public.rheo_events VALUES (1109544340, 6, '2026-03-14 09:30:06.123456+00', 0, 'o-6', 'zoë-6', 'order.placed', '{"tenant": "a"}', '[6]', 1109544340);
INSERT INTO public.rheo_events VALUES (1109544340, 7, '2026-03-14 09:30:07.123456+00', 0, 'o-7', 'zoë-7', 'order.placed', '{"tenant": "a"}', '[7]', 1109544340);
INSERT INTO public.rheo_events VALUES (1109544340, 8, '2026-03-14 09:30:08.123456+00', 0, 'o-8', 'zoë-8', 'order.placed', '{"tenant": "a"}', '[8]', 1109544340);
INSERT INTO public.rheo_events VALUES (1109544340, 10, '2026-03-14 09:30:10.123456+00', 0, 'o-10', 'zoë-10', 'order.placed', '{"tenant": "a"}', '[10]', 1109544340);
INSERT INTO public.rheo_events VALUES (1109544340, 11, '2026-03-14 09:30:11.123456+00', 0, 'o-11', 'zoë-11', 'order.placed', '{"tenant": "a"}', '[11]', 1109544340);
INSERT INTO public.rheo_events VALUES (1109544340, 12, '2026-03-14 09:30:12.123456+00', 0, 'o-12', 'zoë-12', 'order.placed', '{"tenant": "a"}', '[12]', 1109544340);
INSERT INTO public.rheo_events VALUES (1109544340, 9, '2026-03-14 09:30:09.123456+00', 0, 'o-9', '', 'order.placed', NULL, NULL, 1109544340);
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1141061616, 1606089187, 'count', '2027-01-08 00:26:23.221637+00', '{"start": "", "history": {"filters": [{"filter": "{}", "number": 0}], "complete": true}, "ordering": "key", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2027-01-08 00:26:23.221637+00', true);
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1615415744, 1346230465, 'any-order', '2027-01-08 00:26:24.971252+00', '{"start": "", "history": {"filters": [{"filter": "{}", "number": 0}], "complete": true}, "ordering": "none", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2027-01-08 00:26:24.971252+00', true);
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (2093636923, 1346230465, 'by-key', '2027-01-08 00:26:24.981199+00', '{"start": "", "history": {"filters": [{"filter": "{}", "number": 0}], "complete": true}, "ordering": "key", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2027-01-08 00:26:24.981199+00', true);
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1517364574, 1109544340, 'billing', '2027-01-08 00:26:26.797536+00', '{"start": "", "history": {"filters": [{"filter": "{}", "number": 0}], "complete": true}, "ordering": "none", "max_attempts": 7, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2027-01-08 00:26:26.797536+00', true);
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1665201408, 1109544340, 'shipping', '2027-01-08 00:26:27.000446+00', '{"start": "end", "filter": {"types": ["order.placed"]}, "paused": "stocktaking", "history": {"start": [12], "filters": [{"filter": "{\"types\":[\"order.placed\"]}", "number": 0}], "complete": true}, "ordering": "partition", "max_attempts": 25, "paused_until": 9223372036854775807, "filter_author": {"role": "program", "digest": "rzmuoob2lanj"}, "filter_origin": {"pinned": true}, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2027-01-08 00:26:27.000446+00', true);
INSERT INTO public.rheo_in_flight VALUES (1517364574, 6, 2876306849921151988, 4124153753218930536, 1830903987020687, NULL, 0, 0, 0, false, false, false, false, 'old', '');
INSERT INTO public.rheo_in_flight VALUES (1517364574, 8, 5179489597307889727, 2557041010345030734, 1799367987428512, 8, 0, 0, 0, false, false, false, false, 'old', '');
INSERT INTO public.rheo_kept VALUES (1109544340, 2, '2026-03-14 09:30:02.123456+00', 0, 'o-2', 'zoë-2', 'order.placed', '{"tenant": "a"}', '[2]');
INSERT INTO public.rheo_ledgers VALUES (1141061616, 332742283021974401, 0, 0, 9223372036854775807, -9223372036854775808, 0, '\x010000043125c5', 0, NULL, NULL, 1);
INSERT INTO public.rheo_ledgers VALUES (1141061616, 1496936096460555777, 0, 0, 9223372036854775807, -9223372036854775808, 1, '\x010000043125c5', 0, NULL, NULL, 1);
INSERT INTO public.rheo_ledgers VALUES (1141061616, 2798791288941301761, 0, 0, 9223372036854775807, -9223372036854775808, 2, '\x010000043125c5', 0, NULL, NULL, 1);
INSERT INTO public.rheo_ledgers VALUES (1615415744, 630343465611645057, 0, 0, 9223372036854775807, -9223372036854775808, 0, '\x010000043125c5', 0, NULL, NULL, 1);
INSERT INTO public.rheo_ledgers VALUES (2093636923, 1732763254448097537, 0, 0, 9223372036854775807, -9223372036854775808, 0, '\x010000043125c5', 0, NULL, NULL, 1);
INSERT INTO public.rheo_ledgers VALUES (1665201408, 577801515265236737, 12, 12, 9223372036854775807, -9223372036854775808, 0, '\x010c006093bb16', 0, NULL, NULL, 1);
INSERT INTO public.rheo_ledgers VALUES (1517364574, 2630823488825801729, 7, 4, 0, -9223372036854775808, 0, '\x0107011603016813b6aa', 0, NULL, NULL, 2);
INSERT INTO public.rheo_migrations VALUES (1, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (2, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (3, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (4, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (5, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (6, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (7, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (8, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (9, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-10, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (10, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-11, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (11, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-12, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (12, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-13, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (13, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-14, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (14, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-15, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (15, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-16, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (16, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-17, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (17, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-18, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (18, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-19, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (19, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-20, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (20, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-21, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (21, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-22, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (22, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-23, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (23, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-24, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (24, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-25, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (25, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-26, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (26, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-27, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (27, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-28, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (28, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-29, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (29, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-30, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (30, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-31, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (31, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-32, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (32, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (-33, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_migrations VALUES (33, '2027-01-08 00:26:21.99982+00');
INSERT INTO public.rheo_partitions VALUES (1606089187, 1, 0, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1606089187, 2, 2, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1606089187, 0, 2, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1758074114, 0, 0, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1758074114, 1, 1, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1346230465, 0, 91, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1109544340, 0, 12, 4, 1109544340);
INSERT INTO public.rheo_pending OVERRIDING SYSTEM VALUE VALUES (1, 1109544340, '2026-03-14 09:30:13.123456+00', 0, 'o-13', 'zoë-13', 'order.placed', '{"tenant": "a"}', '[13]', false);
INSERT INTO public.rheo_queued VALUES (1141061616, 1, 546009663354460375, 1830903983758692, 2, 1, 0, false, false, false, 'busy');
INSERT INTO public.rheo_queued VALUES (1141061616, 2, 546009663354460375, 0, 2, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (1615415744, 1, 8710249553782958412, 1830903985065087, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 2, 4060041934532742903, 1830903985107881, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 3, 3118223627265615481, 1830903985113744, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 4, 7339605614658089360, 1830903985163918, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 5, 9013235463440867601, 1830903985191027, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 6, 8649993721430747933, 1830903985204217, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 7, 4135089663687198343, 1830903985210140, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 8, 5465649971027790048, 1830903985283200, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 9, 7832853059285985601, 1830903985307635, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 10, 7244195225062752535, 1830903985313674, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 11, 4117460052800391017, 1830903985316751, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 12, 793023761637450499, 1830903985323709, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 13, 5257842826255186354, 1830903985328002, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 14, 7536642036057321721, 1830903985335142, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 15, 8165719416745293458, 1830903985365877, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 16, 2720276822871007105, 1830903985379104, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 17, 315182384251951842, 1830903985384088, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 18, 4326129118401263899, 1830903985400789, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 19, 3085131224219982341, 1830903985404994, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 20, 2138514297895861339, 1830903985407839, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 21, 2133219999523945249, 1830903985411030, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 22, 7133566398094243014, 1830903985424277, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 23, 8295518239963983566, 1830903985446085, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 24, 6911681664696739875, 1830903985449129, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 25, 3483935321011497939, 1830903985452130, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 26, 494354342027477985, 1830903985484036, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 27, 1799706894606039591, 1830903985491351, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 28, 5601477215173548630, 1830903985501007, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 29, 2831049647147320479, 1830903985504183, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 30, 4455214640664845949, 1830903985518122, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 31, 992424597781079448, 1830903985522722, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 32, 7249728744788575033, 1830903985536869, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 33, 8740486300487963657, 1830903985552299, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 34, 7787298298236394494, 1830903985598001, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 35, 4220850693064263513, 1830903985604264, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 36, 1372226005398731695, 1830903985614256, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 37, 102034176637040403, 1830903985630075, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 38, 7954778030390921303, 1830903985633916, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 39, 3752205850912952519, 1830903985637307, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 40, 3032005259836032600, 1830903985647703, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 41, 2495952578104099528, 1830903985650336, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 42, 5804701708984428430, 1830903985652166, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 43, 4206461818230346088, 1830903985659772, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 44, 4179966743356966114, 1830903985672109, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 45, 5972129448657918033, 1830903985689098, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 46, 1390235582348595270, 1830903985707964, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 47, 4452728801692447249, 1830903985713397, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 48, 1257501609201400970, 1830903985720112, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 49, 305015568017497199, 1830903985722379, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 50, 178788196351919929, 1830903985726317, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 51, 7449626552895186443, 1830903985737399, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 52, 2975826842587553772, 1830903985752432, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 53, 5535278584102405574, 1830903985770988, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 54, 3258883575779839996, 1830903985792472, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 55, 2720535122288537208, 1830903985799055, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 56, 6055642948408939437, 1830903985805835, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 57, 6496300051379959011, 1830903985818270, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 58, 2435564861359106926, 1830903985833794, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 59, 40695466958430140, 1830903985848085, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 60, 7386969749896444802, 1830903985854276, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 61, 4660513853847855044, 1830903985862389, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 62, 8706784832189036932, 1830903985872052, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 63, 7596463949840114735, 1830903985883552, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 64, 7953844749315893095, 1830903985895081, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 65, 9100339390691757331, 1830903985902404, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 66, 1527580553140717527, 1830903985913540, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 67, 2219700282264816528, 1830903985917040, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 68, 43521861822158631, 1830903985940124, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 69, 5747813329044060044, 1830903985944063, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (1615415744, 70, 6637067674085477844, 1830903985946327, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 1, 6096879924796651989, 1830903985976586, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 2, 104160939811765253, 1830903985980212, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 3, 5297140054723748395, 1830903985994382, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 4, 3385656188039962539, 1830903986003682, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 5, 3095989081188452598, 1830903986014428, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 6, 5789497415157034528, 1830903986018112, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 7, 8962749372851883732, 1830903986025747, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 8, 2964121370239674541, 1830903986044100, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 9, 7659901893617235050, 1830903986048150, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 10, 3961831580750063956, 1830903986050042, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 11, 2744016871790003004, 1830903986056764, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 12, 8207834153002367779, 1830903986058825, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 13, 3997337060124368910, 1830903986084300, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 14, 870147230136469361, 1830903986090272, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 15, 6003507273231464666, 1830903986092007, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 16, 4653894424689703146, 1830903986094250, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 17, 8130931157622032486, 1830903986110643, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 18, 7354478756840216459, 1830903986116697, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 19, 1404501557500982125, 1830903986124680, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 20, 2415538932656988132, 1830903986130499, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 21, 800803945316432561, 1830903986136085, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 22, 4389731609484928458, 1830903986137874, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 23, 6808527569224423322, 1830903986145514, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 24, 1790513246937640866, 1830903986152371, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 25, 8247421767269444417, 1830903986156718, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 26, 236426122232681705, 1830903986165500, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 27, 3520561920675285103, 1830903986168398, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 28, 5842959263033729165, 1830903986177516, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 29, 4080730331990729054, 1830903986191097, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 30, 4837547922459519498, 1830903986194313, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 31, 2714869379291663082, 1830903986204502, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 32, 5106522387089036181, 1830903986208825, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 33, 4967852647162589410, 1830903986216170, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 34, 3799132833763726970, 1830903986223565, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 35, 59855507155321142, 1830903986239370, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 36, 1254494081101415515, 1830903986248110, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 37, 1225027837783134643, 1830903986263749, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 38, 2527456029275461625, 1830903986280362, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 39, 804646200894795831, 1830903986284159, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 40, 3351266662066734829, 1830903986288806, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 41, 1854223314044002290, 1830903986300063, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 42, 7882763448495824335, 1830903986327615, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 43, 5983141279713463413, 1830903986333411, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 44, 1407325104319699022, 1830903986342399, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 45, 6544112355333593273, 1830903986356252, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 46, 8048761852219085789, 1830903986361865, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 47, 2019375414465344115, 1830903986373728, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 48, 3864048249397906973, 1830903986383188, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 49, 3395366857196606177, 1830903986387532, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 50, 341625986770088335, 1830903986393249, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 51, 8346074674402269882, 1830903986398575, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 52, 5804813694906018557, 1830903986403228, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 53, 7896915789596817161, 1830903986412726, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 54, 6946244914563649130, 1830903986422500, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 55, 3565583367724569909, 1830903986427730, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 56, 5110611890115054709, 1830903986430773, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 57, 4479346315007197790, 1830903986442821, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 58, 2067986385180413767, 1830903986446992, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 59, 5172491774749723118, 1830903986449949, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 60, 3358574440166501238, 1830903986454286, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 61, 1761903880898498445, 1830903986456781, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 62, 742520211646471255, 1830903986463024, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 63, 6226704565829003264, 1830903986469129, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 64, 7228610624340762724, 1830903986471340, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 65, 4500426086818213750, 1830903986477812, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 66, 7619209517970358761, 1830903986489059, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 67, 1987845336555307898, 1830903986491719, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 68, 9155481401982886107, 1830903986494441, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 69, 3090133392849918000, 1830903986496227, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 70, 3595171476308025489, 1830903986498554, 0, 1, 0, false, false, false, 'mailbox full');
INSERT INTO public.rheo_queued VALUES (2093636923, 71, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 72, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 73, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 74, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 75, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 76, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 77, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 78, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 79, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 80, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 81, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 82, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 83, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 84, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 85, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 86, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 87, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 88, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 89, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (2093636923, 90, 6096879924796651989, 0, 0, 0, 0, false, false, false, '');
INSERT INTO public.rheo_queued VALUES (1517364574, 5, 5353487921573297381, 1830903987036650, 0, 1, 0, false, false, false, 'no stock');
INSERT INTO public.rheo_queues VALUES (1141061616, 546009663354460375, 2, 1, 0, 1830903983758692, 2, true, -1, 2, 1830903983758692);
INSERT INTO public.rheo_queues VALUES (1615415744, 8710249553782958412, 1, 1, 0, 1830903985065087, 0, true, 0, NULL, 1830903985065087);
INSERT INTO public.rheo_queues VALUES (1615415744, 4060041934532742903, 1, 2, 0, 1830903985107881, 0, true, 0, NULL, 1830903985107881);
INSERT INTO public.rheo_queues VALUES (1615415744, 3118223627265615481, 1, 3, 0, 1830903985113744, 0, true, 0, NULL, 1830903985113744);
INSERT INTO public.rheo_queues VALUES (1615415744, 7339605614658089360, 1, 4, 0, 1830903985163918, 0, true, 0, NULL, 1830903985163918);
INSERT INTO public.rheo_queues VALUES (1615415744, 9013235463440867601, 1, 5, 0, 1830903985191027, 0, true, 0, NULL, 1830903985191027);
INSERT INTO public.rheo_queues VALUES (1615415744, 8649993721430747933, 1, 6, 0, 1830903985204217, 0, true, 0, NULL, 1830903985204217);
INSERT INTO public.rheo_queues VALUES (1615415744, 4135089663687198343, 1, 7, 0, 1830903985210140, 0, true, 0, NULL, 1830903985210140);
INSERT INTO public.rheo_queues VALUES (1615415744, 5465649971027790048, 1, 8, 0, 1830903985283200, 0, true, 0, NULL, 1830903985283200);
INSERT INTO public.rheo_queues VALUES (1615415744, 7832853059285985601, 1, 9, 0, 1830903985307635, 0, true, 0, NULL, 1830903985307635);
INSERT INTO public.rheo_queues VALUES (1615415744, 7244195225062752535, 1, 10, 0, 1830903985313674, 0, true, 0, NULL, 1830903985313674);
INSERT INTO public.rheo_queues VALUES (1615415744, 4117460052800391017, 1, 11, 0, 1830903985316751, 0, true, 0, NULL, 1830903985316751);
INSERT INTO public.rheo_queues VALUES (1615415744, 793023761637450499, 1, 12, 0, 1830903985323709, 0, true, 0, NULL, 1830903985323709);
INSERT INTO public.rheo_queues VALUES (1615415744, 5257842826255186354, 1, 13, 0, 1830903985328002, 0, true, 0, NULL, 1830903985328002);
INSERT INTO public.rheo_queues VALUES (1615415744, 7536642036057321721, 1, 14, 0, 1830903985335142, 0, true, 0, NULL, 1830903985335142);
INSERT INTO public.rheo_queues VALUES (1615415744, 8165719416745293458, 1, 15, 0, 1830903985365877, 0, true, 0, NULL, 1830903985365877);
INSERT INTO public.rheo_queues VALUES (1615415744, 2720276822871007105, 1, 16, 0, 1830903985379104, 0, true, 0, NULL, 1830903985379104);
INSERT INTO public.rheo_queues VALUES (1615415744, 315182384251951842, 1, 17, 0, 1830903985384088, 0, true, 0, NULL, 1830903985384088);
INSERT INTO public.rheo_queues VALUES (1615415744, 4326129118401263899, 1, 18, 0, 1830903985400789, 0, true, 0, NULL, 1830903985400789);
INSERT INTO public.rheo_queues VALUES (1615415744, 3085131224219982341, 1, 19, 0, 1830903985404994, 0, true, 0, NULL, 1830903985404994);
INSERT INTO public.rheo_queues VALUES (1615415744, 2138514297895861339, 1, 20, 0, 1830903985407839, 0, true, 0, NULL, 1830903985407839);
INSERT INTO public.rheo_queues VALUES (1615415744, 2133219999523945249, 1, 21, 0, 1830903985411030, 0, true, 0, NULL, 1830903985411030);
INSERT INTO public.rheo_queues VALUES (1615415744, 7133566398094243014, 1, 22, 0, 1830903985424277, 0, true, 0, NULL, 1830903985424277);
INSERT INTO public.rheo_queues VALUES (1615415744, 8295518239963983566, 1, 23, 0, 1830903985446085, 0, true, 0, NULL, 1830903985446085);
INSERT INTO public.rheo_queues VALUES (1615415744, 6911681664696739875, 1, 24, 0, 1830903985449129, 0, true, 0, NULL, 1830903985449129);
INSERT INTO public.rheo_queues VALUES (1615415744, 3483935321011497939, 1, 25, 0, 1830903985452130, 0, true, 0, NULL, 1830903985452130);
INSERT INTO public.rheo_queues VALUES (1615415744, 494354342027477985, 1, 26, 0, 1830903985484036, 0, true, 0, NULL, 1830903985484036);
INSERT INTO public.rheo_queues VALUES (1615415744, 1799706894606039591, 1, 27, 0, 1830903985491351, 0, true, 0, NULL, 1830903985491351);
INSERT INTO public.rheo_queues VALUES (1615415744, 5601477215173548630, 1, 28, 0, 1830903985501007, 0, true, 0, NULL, 1830903985501007);
INSERT INTO public.rheo_queues VALUES (1615415744, 2831049647147320479, 1, 29, 0, 1830903985504183, 0, true, 0, NULL, 1830903985504183);
INSERT INTO public.rheo_queues VALUES (1615415744, 4455214640664845949, 1, 30, 0, 1830903985518122, 0, true, 0, NULL, 1830903985518122);
INSERT INTO public.rheo_queues VALUES (1615415744, 992424597781079448, 1, 31, 0, 1830903985522722, 0, true, 0, NULL, 1830903985522722);
INSERT INTO public.rheo_queues VALUES (1615415744, 7249728744788575033, 1, 32, 0, 1830903985536869, 0, true, 0, NULL, 1830903985536869);
INSERT INTO public.rheo_queues VALUES (1615415744, 8740486300487963657, 1, 33, 0, 1830903985552299, 0, true, 0, NULL, 1830903985552299);
INSERT INTO public.rheo_queues VALUES (1615415744, 7787298298236394494, 1, 34, 0, 1830903985598001, 0, true, 0, NULL, 1830903985598001);
INSERT INTO public.rheo_queues VALUES (1615415744, 4220850693064263513, 1, 35, 0, 1830903985604264, 0, true, 0, NULL, 1830903985604264);
INSERT INTO public.rheo_queues VALUES (1615415744, 1372226005398731695, 1, 36, 0, 1830903985614256, 0, true, 0, NULL, 1830903985614256);
INSERT INTO public.rheo_queues VALUES (1615415744, 102034176637040403, 1, 37, 0, 1830903985630075, 0, true, 0, NULL, 1830903985630075);
INSERT INTO public.rheo_queues VALUES (1615415744, 7954778030390921303, 1, 38, 0, 1830903985633916, 0, true, 0, NULL, 1830903985633916);
INSERT INTO public.rheo_queues VALUES (1615415744, 3752205850912952519, 1, 39, 0, 1830903985637307, 0, true, 0, NULL, 1830903985637307);
INSERT INTO public.rheo_queues VALUES (1615415744, 3032005259836032600, 1, 40, 0, 1830903985647703, 0, true, 0, NULL, 1830903985647703);
INSERT INTO public.rheo_queues VALUES (1615415744, 2495952578104099528, 1, 41, 0, 1830903985650336, 0, true, 0, NULL, 1830903985650336);
INSERT INTO public.rheo_queues VALUES (1615415744, 5804701708984428430, 1, 42, 0, 1830903985652166, 0, true, 0, NULL, 1830903985652166);
INSERT INTO public.rheo_queues VALUES (1615415744, 4206461818230346088, 1, 43, 0, 1830903985659772, 0, true, 0, NULL, 1830903985659772);
INSERT INTO public.rheo_queues VALUES (1615415744, 4179966743356966114, 1, 44, 0, 1830903985672109, 0, true, 0, NULL, 1830903985672109);
INSERT INTO public.rheo_queues VALUES (1615415744, 5972129448657918033, 1, 45, 0, 1830903985689098, 0, true, 0, NULL, 1830903985689098);
INSERT INTO public.rheo_queues VALUES (1615415744, 1390235582348595270, 1, 46, 0, 1830903985707964, 0, true, 0, NULL, 1830903985707964);
INSERT INTO public.rheo_queues VALUES (1615415744, 4452728801692447249, 1, 47, 0, 1830903985713397, 0, true, 0, NULL, 1830903985713397);
INSERT INTO public.rheo_queues VALUES (1615415744, 1257501609201400970, 1, 48, 0, 1830903985720112, 0, true, 0, NULL, 1830903985720112);
INSERT INTO public.rheo_queues VALUES (1615415744, 305015568017497199, 1, 49, 0, 1830903985722379, 0, true, 0, NULL, 1830903985722379);
INSERT INTO public.rheo_queues VALUES (1615415744, 178788196351919929, 1, 50, 0, 1830903985726317, 0, true, 0, NULL, 1830903985726317);
INSERT INTO public.rheo_queues VALUES (1615415744, 7449626552895186443, 1, 51, 0, 1830903985737399, 0, true, 0, NULL, 1830903985737399);
INSERT INTO public.rheo_queues VALUES (1615415744, 2975826842587553772, 1, 52, 0, 1830903985752432, 0, true, 0, NULL, 1830903985752432);
INSERT INTO public.rheo_queues VALUES (1615415744, 5535278584102405574, 1, 53, 0, 1830903985770988, 0, true, 0, NULL, 1830903985770988);
INSERT INTO public.rheo_queues VALUES (1615415744, 3258883575779839996, 1, 54, 0, 1830903985792472, 0, true, 0, NULL, 1830903985792472);
INSERT INTO public.rheo_queues VALUES (1615415744, 2720535122288537208, 1, 55, 0, 1830903985799055, 0, true, 0, NULL, 1830903985799055);
INSERT INTO public.rheo_queues VALUES (1615415744, 6055642948408939437, 1, 56, 0, 1830903985805835, 0, true, 0, NULL, 1830903985805835);
INSERT INTO public.rheo_queues VALUES (1615415744, 6496300051379959011, 1, 57, 0, 1830903985818270, 0, true, 0, NULL, 1830903985818270);
INSERT INTO public.rheo_queues VALUES (1615415744, 2435564861359106926, 1, 58, 0, 1830903985833794, 0, true, 0, NULL, 1830903985833794);
INSERT INTO public.rheo_queues VALUES (1615415744, 40695466958430140, 1, 59, 0, 1830903985848085, 0, true, 0, NULL, 1830903985848085);
INSERT INTO public.rheo_queues VALUES (1615415744, 7386969749896444802, 1, 60, 0, 1830903985854276, 0, true, 0, NULL, 1830903985854276);
INSERT INTO public.rheo_queues VALUES (1615415744, 4660513853847855044, 1, 61, 0, 1830903985862389, 0, true, 0, NULL, 1830903985862389);
INSERT INTO public.rheo_queues VALUES (1615415744, 8706784832189036932, 1, 62, 0, 1830903985872052, 0, true, 0, NULL, 1830903985872052);
INSERT INTO public.rheo_queues VALUES (1615415744, 7596463949840114735, 1, 63, 0, 1830903985883552, 0, true, 0, NULL, 1830903985883552);
INSERT INTO public.rheo_queues VALUES (1615415744, 7953844749315893095, 1, 64, 0, 1830903985895081, 0, true, 0, NULL, 1830903985895081);
INSERT INTO public.rheo_queues VALUES (1615415744, 9100339390691757331, 1, 65, 0, 1830903985902404, 0, true, 0, NULL, 1830903985902404);
INSERT INTO public.rheo_queues VALUES (1615415744, 1527580553140717527, 1, 66, 0, 1830903985913540, 0, true, 0, NULL, 1830903985913540);
INSERT INTO public.rheo_queues VALUES (1615415744, 2219700282264816528, 1, 67, 0, 1830903985917040, 0, true, 0, NULL, 1830903985917040);
INSERT INTO public.rheo_queues VALUES (1615415744, 43521861822158631, 1, 68, 0, 1830903985940124, 0, true, 0, NULL, 1830903985940124);
INSERT INTO public.rheo_queues VALUES (1615415744, 5747813329044060044, 1, 69, 0, 1830903985944063, 0, true, 0, NULL, 1830903985944063);
INSERT INTO public.rheo_queues VALUES (1615415744, 6637067674085477844, 1, 70, 0, 1830903985946327, 0, true, 0, NULL, 1830903985946327);
INSERT INTO public.rheo_queues VALUES (2093636923, 104160939811765253, 1, 2, 0, 1830903985980212, 0, true, 0, NULL, 1830903985980212);
INSERT INTO public.rheo_queues VALUES (2093636923, 5297140054723748395, 1, 3, 0, 1830903985994382, 0, true, 0, NULL, 1830903985994382);
INSERT INTO public.rheo_queues VALUES (2093636923, 3385656188039962539, 1, 4, 0, 1830903986003682, 0, true, 0, NULL, 1830903986003682);
INSERT INTO public.rheo_queues VALUES (2093636923, 3095989081188452598, 1, 5, 0, 1830903986014428, 0, true, 0, NULL, 1830903986014428);
INSERT INTO public.rheo_queues VALUES (2093636923, 5789497415157034528, 1, 6, 0, 1830903986018112, 0, true, 0, NULL, 1830903986018112);
INSERT INTO public.rheo_queues VALUES (2093636923, 8962749372851883732, 1, 7, 0, 1830903986025747, 0, true, 0, NULL, 1830903986025747);
INSERT INTO public.rheo_queues VALUES (2093636923, 2964121370239674541, 1, 8, 0, 1830903986044100, 0, true, 0, NULL, 1830903986044100);
INSERT INTO public.rheo_queues VALUES (2093636923, 7659901893617235050, 1, 9, 0, 1830903986048150, 0, true, 0, NULL, 1830903986048150);
INSERT INTO public.rheo_queues VALUES (2093636923, 3961831580750063956, 1, 10, 0, 1830903986050042, 0, true, 0, NULL, 1830903986050042);
INSERT INTO public.rheo_queues VALUES (2093636923, 2744016871790003004, 1, 11, 0, 1830903986056764, 0, true, 0, NULL, 1830903986056764);
INSERT INTO public.rheo_queues VALUES (2093636923, 8207834153002367779, 1, 12, 0, 1830903986058825, 0, true, 0, NULL, 1830903986058825);
INSERT INTO public.rheo_queues VALUES (2093636923, 3997337060124368910, 1, 13, 0, 1830903986084300, 0, true, 0, NULL, 1830903986084300);
INSERT INTO public.rheo_queues VALUES (2093636923, 870147230136469361, 1, 14, 0, 1830903986090272, 0, true, 0, NULL, 1830903986090272);
INSERT INTO public.rheo_queues VALUES (2093636923, 6003507273231464666, 1, 15, 0, 1830903986092007, 0, true, 0, NULL, 1830903986092007);
INSERT INTO public.rheo_queues VALUES (2093636923, 4653894424689703146, 1, 16, 0, 1830903986094250, 0, true, 0, NULL, 1830903986094250);
INSERT INTO public.rheo_queues VALUES (2093636923, 8130931157622032486, 1, 17, 0, 1830903986110643, 0, true, 0, NULL, 1830903986110643);
INSERT INTO public.rheo_queues VALUES (2093636923, 7354478756840216459, 1, 18, 0, 1830903986116697, 0, true, 0, NULL, 1830903986116697);
INSERT INTO public.rheo_queues VALUES (2093636923, 1404501557500982125, 1, 19, 0, 1830903986124680, 0, true, 0, NULL, 1830903986124680);
INSERT INTO public.rheo_queues VALUES (2093636923, 2415538932656988132, 1, 20, 0, 1830903986130499, 0, true, 0, NULL, 1830903986130499);
INSERT INTO public.rheo_queues VALUES (2093636923, 800803945316432561, 1, 21, 0, 1830903986136085, 0, true, 0, NULL, 1830903986136085);
INSERT INTO public.rheo_queues VALUES (2093636923, 4389731609484928458, 1, 22, 0, 1830903986137874, 0, true, 0, NULL, 1830903986137874);
INSERT INTO public.rheo_queues VALUES (2093636923, 6808527569224423322, 1, 23, 0, 1830903986145514, 0, true, 0, NULL, 1830903986145514);
INSERT INTO public.rheo_queues VALUES (2093636923, 1790513246937640866, 1, 24, 0, 1830903986152371, 0, true, 0, NULL, 1830903986152371);
INSERT INTO public.rheo_queues VALUES (2093636923, 8247421767269444417, 1, 25, 0, 1830903986156718, 0, true, 0, NULL, 1830903986156718);
INSERT INTO public.rheo_queues VALUES (2093636923, 236426122232681705, 1, 26, 0, 1830903986165500, 0, true, 0, NULL, 1830903986165500);
INSERT INTO public.rheo_queues VALUES (2093636923, 3520561920675285103, 1, 27, 0, 1830903986168398, 0, true, 0, NULL, 1830903986168398);
INSERT INTO public.rheo_queues VALUES (2093636923, 5842959263033729165, 1, 28, 0, 1830903986177516, 0, true, 0, NULL, 1830903986177516);
INSERT INTO public.rheo_queues VALUES (2093636923, 4080730331990729054, 1, 29, 0, 1830903986191097, 0, true, 0, NULL, 1830903986191097);
INSERT INTO public.rheo_queues VALUES (2093636923, 4837547922459519498, 1, 30, 0, 1830903986194313, 0, true, 0, NULL, 1830903986194313);
INSERT INTO public.rheo_queues VALUES (2093636923, 2714869379291663082, 1, 31, 0, 1830903986204502, 0, true, 0, NULL, 1830903986204502);
INSERT INTO public.rheo_queues VALUES (2093636923, 5106522387089036181, 1, 32, 0, 1830903986208825, 0, true, 0, NULL, 1830903986208825);
INSERT INTO public.rheo_queues VALUES (2093636923, 4967852647162589410, 1, 33, 0, 1830903986216170, 0, true, 0, NULL, 1830903986216170);
INSERT INTO public.rheo_queues VALUES (2093636923, 3799132833763726970, 1, 34, 0, 1830903986223565, 0, true, 0, NULL, 1830903986223565);
INSERT INTO public.rheo_queues VALUES (2093636923, 59855507155321142, 1, 35, 0, 1830903986239370, 0, true, 0, NULL, 1830903986239370);
INSERT INTO public.rheo_queues VALUES (2093636923, 1254494081101415515, 1, 36, 0, 1830903986248110, 0, true, 0, NULL, 1830903986248110);
INSERT INTO public.rheo_queues VALUES (2093636923, 1225027837783134643, 1, 37, 0, 1830903986263749, 0, true, 0, NULL, 1830903986263749);
INSERT INTO public.rheo_queues VALUES (2093636923, 2527456029275461625, 1, 38, 0, 1830903986280362, 0, true, 0, NULL, 1830903986280362);
INSERT INTO public.rheo_queues VALUES (2093636923, 804646200894795831, 1, 39, 0, 1830903986284159, 0, true, 0, NULL, 1830903986284159);
INSERT INTO public.rheo_queues VALUES (2093636923, 3351266662066734829, 1, 40, 0, 1830903986288806, 0, true, 0, NULL, 1830903986288806);
INSERT INTO public.rheo_queues VALUES (2093636923, 1854223314044002290, 1, 41, 0, 1830903986300063, 0, true, 0, NULL, 1830903986300063);
INSERT INTO public.rheo_queues VALUES (2093636923, 7882763448495824335, 1, 42, 0, 1830903986327615, 0, true, 0, NULL, 1830903986327615);
INSERT INTO public.rheo_queues VALUES (2093636923, 5983141279713463413, 1, 43, 0, 1830903986333411, 0, true, 0, NULL, 1830903986333411);
INSERT INTO public.rheo_queues VALUES (2093636923, 1407325104319699022, 1, 44, 0, 1830903986342399, 0, true, 0, NULL, 1830903986342399);
INSERT INTO public.rheo_queues VALUES (2093636923, 6544112355333593273, 1, 45, 0, 1830903986356252, 0, true, 0, NULL, 1830903986356252);
INSERT INTO public.rheo_queues VALUES (2093636923, 8048761852219085789, 1, 46, 0, 1830903986361865, 0, true, 0, NULL, 1830903986361865);
INSERT INTO public.rheo_queues VALUES (2093636923, 2019375414465344115, 1, 47, 0, 1830903986373728, 0, true, 0, NULL, 1830903986373728);
INSERT INTO public.rheo_queues VALUES (2093636923, 3864048249397906973, 1, 48, 0, 1830903986383188, 0, true, 0, NULL, 1830903986383188);
INSERT INTO public.rheo_queues VALUES (2093636923, 3395366857196606177, 1, 49, 0, 1830903986387532, 0, true, 0, NULL, 1830903986387532);
INSERT INTO public.rheo_queues VALUES (2093636923, 341625986770088335, 1, 50, 0, 1830903986393249, 0, true, 0, NULL, 1830903986393249);
INSERT INTO public.rheo_queues VALUES (2093636923, 8346074674402269882, 1, 51, 0, 1830903986398575, 0, true, 0, NULL, 1830903986398575);
INSERT INTO public.rheo_queues VALUES (2093636923, 5804813694906018557, 1, 52, 0, 1830903986403228, 0, true, 0, NULL, 1830903986403228);
INSERT INTO public.rheo_queues VALUES (2093636923, 7896915789596817161, 1, 53, 0, 1830903986412726, 0, true, 0, NULL, 1830903986412726);
INSERT INTO public.rheo_queues VALUES (2093636923, 6946244914563649130, 1, 54, 0, 1830903986422500, 0, true, 0, NULL, 1830903986422500);
INSERT INTO public.rheo_queues VALUES (2093636923, 3565583367724569909, 1, 55, 0, 1830903986427730, 0, true, 0, NULL, 1830903986427730);
INSERT INTO public.rheo_queues VALUES (2093636923, 5110611890115054709, 1, 56, 0, 1830903986430773, 0, true, 0, NULL, 1830903986430773);
INSERT INTO public.rheo_queues VALUES (2093636923, 4479346315007197790, 1, 57, 0, 1830903986442821, 0, true, 0, NULL, 1830903986442821);
INSERT INTO public.rheo_queues VALUES (2093636923, 2067986385180413767, 1, 58, 0, 1830903986446992, 0, true, 0, NULL, 1830903986446992);
INSERT INTO public.rheo_queues VALUES (2093636923, 5172491774749723118, 1, 59, 0, 1830903986449949, 0, true, 0, NULL, 1830903986449949);
INSERT INTO public.rheo_queues VALUES (2093636923, 3358574440166501238, 1, 60, 0, 1830903986454286, 0, true, 0, NULL, 1830903986454286);
INSERT INTO public.rheo_queues VALUES (2093636923, 1761903880898498445, 1, 61, 0, 1830903986456781, 0, true, 0, NULL, 1830903986456781);
INSERT INTO public.rheo_queues VALUES (2093636923, 742520211646471255, 1, 62, 0, 1830903986463024, 0, true, 0, NULL, 1830903986463024);
INSERT INTO public.rheo_queues VALUES (2093636923, 6226704565829003264, 1, 63, 0, 1830903986469129, 0, true, 0, NULL, 1830903986469129);
INSERT INTO public.rheo_queues VALUES (2093636923, 7228610624340762724, 1, 64, 0, 1830903986471340, 0, true, 0, NULL, 1830903986471340);
INSERT INTO public.rheo_queues VALUES (2093636923, 4500426086818213750, 1, 65, 0, 1830903986477812, 0, true, 0, NULL, 1830903986477812);
INSERT INTO public.rheo_queues VALUES (2093636923, 7619209517970358761, 1, 66, 0, 1830903986489059, 0, true, 0, NULL, 1830903986489059);
INSERT INTO public.rheo_queues VALUES (2093636923, 1987845336555307898, 1, 67, 0, 1830903986491719, 0, true, 0, NULL, 1830903986491719);
INSERT INTO public.rheo_queues VALUES (2093636923, 9155481401982886107, 1, 68, 0, 1830903986494441, 0, true, 0, NULL, 1830903986494441);
INSERT INTO public.rheo_queues VALUES (2093636923, 3090133392849918000, 1, 69, 0, 1830903986496227, 0, true, 0, NULL, 1830903986496227);
INSERT INTO public.rheo_queues VALUES (2093636923, 3595171476308025489, 1, 70, 0, 1830903986498554, 0, true, 0, NULL, 1830903986498554);
INSERT INTO public.rheo_queues VALUES (2093636923, 6096879924796651989, 21, 1, 0, 1830903985976586, 0, true, -1, 71, 1830903985976586);
INSERT INTO public.rheo_queues VALUES (1517364574, 5353487921573297381, 1, 5, 0, 1830903987036650, 0, true, 0, NULL, 1830903987036650);
INSERT INTO public.rheo_rejected VALUES (1517364574, 2, '2027-01-08 00:26:27.023844+00', 0, 1, 'no stock');
INSERT INTO public.rheo_rejected VALUES (1517364574, 4, '2027-01-08 00:26:27.029623+00', 0, 1, 'no stock');
INSERT INTO public.rheo_rejected_counts VALUES (1517364574, 2, 0);
INSERT INTO public.rheo_scheduled VALUES (1758074114, '2026-03-15 00:00:00+00', '2026-03-15 00:00:00+00', 1, 1, '01a2f2b0-8555-7580-9c23-a1d224c58e72', 'report', 'report/2026-03-15T00:00:00Z', '', '', NULL, '2');
INSERT INTO public.rheo_scheduled VALUES (1758074114, '2036-01-08 00:00:00+00', NULL, 0, 1, '01a2f2b0-8555-7581-840e-80df2898e507', 'reminder', 'r-3', 'bob', '', NULL, '3');
INSERT INTO public.rheo_scheduled VALUES (1758074114, '2036-01-08 00:00:01+00', NULL, 0, 1, '01a2f2b0-8555-7582-90ec-2473504f9dd2', 'reminder', 'r-4', 'carol', '', NULL, '4');
INSERT INTO public.rheo_scheduled VALUES (1758074114, '2026-03-14 09:30:00.123456+00', NULL, 0, 18, '01a2f2b0-8555-757f-b3c8-7a9226c9ab28', 'reminder', 'r-1', 'zoë', 'cart.left', '{"tenant": "a"}', '[1]');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1606089187, 'visits', 3, '2027-01-08 00:26:23.201747+00', '{"partitions": 3}');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1758074114, 'reminders', 2, '2027-01-08 00:26:24.198181+00', '{"partitions": 2}');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1346230465, 'mails', 1, '2027-01-08 00:26:24.967938+00', '{"partitions": 1}');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1109544340, 'orders', 1, '2027-01-08 00:26:26.747147+00', '{"index_keys": true, "max_events": 1000, "partitions": 1}');
INSERT INTO public.rheo_survivors VALUES (1141061616, 0, 0, 0);
INSERT INTO public.rheo_survivors VALUES (1141061616, 0, 0, 1);
INSERT INTO public.rheo_survivors VALUES (1141061616, 0, 0, 2);
INSERT INTO public.rheo_survivors VALUES (1615415744, 0, 0, 0);
INSERT INTO public.rheo_survivors VALUES (2093636923, 0, 0, 0);
INSERT INTO public.rheo_survivors VALUES (1517364574, 0, 0, 0);
INSERT INTO public.rheo_survivors VALUES (1665201408, 0, 0, 0);
SELECT pg_catalog.setval('public.rheo_groups_id_seq', 1, false);
SELECT pg_catalog.setval('public.rheo_pending_serial_seq', 1, true);
SELECT pg_catalog.setval('public.rheo_streams_id_seq', 1, false);
ALTER TABLE ONLY public.rheo_acked
    ADD CONSTRAINT rheo_acked_pkey PRIMARY KEY (group_id, partition, sequence, claim);
ALTER TABLE ONLY public.rheo_cursors
    ADD CONSTRAINT rheo_cursors_pkey PRIMARY KEY (group_id, partition);
ALTER TABLE ONLY public.rheo_events
    ADD CONSTRAINT rheo_events_pkey PRIMARY KEY (stream_id, partition, sequence);
ALTER TABLE ONLY public.rheo_groups
    ADD CONSTRAINT rheo_groups_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.rheo_groups
    ADD CONSTRAINT rheo_groups_stream_id_name_key UNIQUE (stream_id, name);
ALTER TABLE ONLY public.rheo_in_flight
    ADD CONSTRAINT rheo_in_flight_pkey PRIMARY KEY (sequence, group_id, partition);
ALTER TABLE ONLY public.rheo_kept
    ADD CONSTRAINT rheo_kept_pkey PRIMARY KEY (stream_id, partition, sequence);
ALTER TABLE ONLY public.rheo_ledgers
    ADD CONSTRAINT rheo_ledgers_pkey PRIMARY KEY (group_id, partition);
ALTER TABLE ONLY public.rheo_limits
    ADD CONSTRAINT rheo_limits_pkey PRIMARY KEY (group_id, id);
ALTER TABLE ONLY public.rheo_migrations
    ADD CONSTRAINT rheo_migrations_pkey PRIMARY KEY (version);
ALTER TABLE ONLY public.rheo_moved
    ADD CONSTRAINT rheo_moved_pkey PRIMARY KEY (stream_id, candidate);
ALTER TABLE ONLY public.rheo_noted
    ADD CONSTRAINT rheo_noted_pkey PRIMARY KEY (claim, sequence, partition);
ALTER TABLE ONLY public.rheo_partitions
    ADD CONSTRAINT rheo_partitions_pkey PRIMARY KEY (stream_id, partition);
ALTER TABLE ONLY public.rheo_pending
    ADD CONSTRAINT rheo_pending_pkey PRIMARY KEY (stream_id, serial);
ALTER TABLE ONLY public.rheo_queued
    ADD CONSTRAINT rheo_queued_pkey PRIMARY KEY (group_id, partition, sequence);
ALTER TABLE ONLY public.rheo_queues
    ADD CONSTRAINT rheo_queues_pkey PRIMARY KEY (group_id, partition, lane, is_delayed, turn, version);
ALTER TABLE ONLY public.rheo_rejected_counts
    ADD CONSTRAINT rheo_rejected_counts_pkey PRIMARY KEY (group_id, partition);
ALTER TABLE ONLY public.rheo_rejected
    ADD CONSTRAINT rheo_rejected_pkey PRIMARY KEY (group_id, partition, sequence);
ALTER TABLE ONLY public.rheo_renewals
    ADD CONSTRAINT rheo_renewals_pkey PRIMARY KEY (group_id, partition, sequence);
ALTER TABLE ONLY public.rheo_scheduled
    ADD CONSTRAINT rheo_scheduled_pkey PRIMARY KEY (stream_id, key, name);
ALTER TABLE ONLY public.rheo_streams
    ADD CONSTRAINT rheo_streams_name_key UNIQUE (name);
ALTER TABLE ONLY public.rheo_streams
    ADD CONSTRAINT rheo_streams_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.rheo_survivors
    ADD CONSTRAINT rheo_survivors_pkey PRIMARY KEY (group_id, partition, sequence, claim);
ALTER TABLE ONLY public.rheo_time_marks
    ADD CONSTRAINT rheo_time_marks_pkey PRIMARY KEY (stream_id, partition, last, first);
ALTER TABLE ONLY public.rheo_use_ledgers
    ADD CONSTRAINT rheo_use_ledgers_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.rheo_waiting
    ADD CONSTRAINT rheo_waiting_pkey PRIMARY KEY (set_id, last);
CREATE UNIQUE INDEX rheo_events_id ON public.rheo_events USING btree (stream_id, partition, id);
CREATE INDEX rheo_events_key ON public.rheo_events USING btree (indexed_stream, key, partition, sequence) WHERE (indexed_stream IS NOT NULL);
CREATE INDEX rheo_groups_deleted ON public.rheo_groups USING btree (id) WHERE (name IS NULL);
CREATE INDEX rheo_in_flight_expires ON public.rheo_in_flight USING btree (group_id, partition, expires) WHERE (expires >= 0);
CREATE INDEX rheo_in_flight_lane ON public.rheo_in_flight USING btree (lane, expires) WHERE (lane >= 0);
CREATE INDEX rheo_in_flight_runs ON public.rheo_in_flight USING btree (claim) WHERE (run_end >= 0);
CREATE INDEX rheo_kept_id ON public.rheo_kept USING btree (id);
CREATE INDEX rheo_kept_key ON public.rheo_kept USING btree (key);
CREATE INDEX rheo_limits_expires ON public.rheo_limits USING btree (group_id, expires) WHERE (expires >= 0);
CREATE INDEX rheo_pending_id ON public.rheo_pending USING btree (stream_id, partition, id) WHERE (NOT new_id);
CREATE INDEX rheo_queued_due ON public.rheo_queued USING btree (lane, due, sequence) WHERE (due >= 0);
CREATE INDEX rheo_queued_in_order ON public.rheo_queued USING btree (lane, sequence) WHERE (attempts >= 0);
CREATE INDEX rheo_queued_suspects ON public.rheo_queued USING btree (group_id, partition, ((strikes >= 2)), sequence) WHERE (strikes >= 2);
CREATE INDEX rheo_queues_turn ON public.rheo_queues USING btree (group_id, partition, is_delayed, turn, first_sequence, version) WHERE (turn >= 0);
CREATE INDEX rheo_renewals_expires ON public.rheo_renewals USING btree (group_id, partition, expires) WHERE (expires >= 0);
CREATE INDEX rheo_renewals_lane ON public.rheo_renewals USING btree (lane, expires) WHERE (lane >= 0);
CREATE INDEX rheo_scheduled_due ON public.rheo_scheduled USING btree (stream_id, due, version) WHERE (due > '-infinity'::timestamp with time zone);
CREATE INDEX rheo_waiting_heads ON public.rheo_waiting USING btree (set_id, turn, last) WHERE (turn > 0);
CREATE INDEX rheo_waiting_lanes ON public.rheo_waiting USING btree (set_id, lane, rank, last) WHERE (rank >= 0);
CREATE CONSTRAINT TRIGGER rheo_check_acked AFTER INSERT ON public.rheo_acked DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.rheo_check_acked();
CREATE CONSTRAINT TRIGGER rheo_commit_noted AFTER INSERT ON public.rheo_noted DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.rheo_commit_noted();
CREATE TRIGGER rheo_count_added AFTER INSERT ON public.rheo_rejected REFERENCING NEW TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION public.rheo_count_rejected();
CREATE TRIGGER rheo_count_removed AFTER DELETE ON public.rheo_rejected REFERENCING OLD TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION public.rheo_count_rejected();
CREATE TRIGGER rheo_count_truncated AFTER TRUNCATE ON public.rheo_rejected FOR EACH STATEMENT EXECUTE FUNCTION public.rheo_count_rejected();
CREATE TRIGGER rheo_drop_cursor AFTER DELETE ON public.rheo_ledgers FOR EACH ROW WHEN ((old.stand_in IS NOT NULL)) EXECUTE FUNCTION public.rheo_drop_cursor();
CREATE TRIGGER rheo_drop_queued AFTER DELETE ON public.rheo_groups FOR EACH ROW WHEN (old.in_rows) EXECUTE FUNCTION public.rheo_drop_queued();
CREATE TRIGGER rheo_finish_erased AFTER UPDATE ON public.rheo_events REFERENCING NEW TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION public.rheo_finish_erased();
CREATE TRIGGER rheo_finish_erased AFTER DELETE ON public.rheo_kept REFERENCING OLD TABLE AS changed FOR EACH STATEMENT WHEN ((current_setting('rheo.is_erasing'::text, true) = 'on'::text)) EXECUTE FUNCTION public.rheo_finish_erased();
CREATE TRIGGER rheo_guard_stand_in AFTER UPDATE ON public.rheo_ledgers FOR EACH ROW WHEN ((old.stand_in = new.stand_in)) EXECUTE FUNCTION public.rheo_guard_stand_in();
CREATE TRIGGER rheo_reset_survivors AFTER INSERT OR DELETE OR UPDATE OF taken ON public.rheo_ledgers FOR EACH ROW EXECUTE FUNCTION public.rheo_reset_survivors();
CREATE TRIGGER rheo_take_with_note AFTER DELETE ON public.rheo_acked FOR EACH ROW WHEN (((old.taken < '-1'::integer) AND (current_setting('rheo.knows_survivors'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION public.rheo_take_with_note();
ALTER TABLE ONLY public.rheo_groups
    ADD CONSTRAINT rheo_groups_stream_id_fkey FOREIGN KEY (stream_id) REFERENCES public.rheo_streams(id);
ALTER TABLE ONLY public.rheo_ledgers
    ADD CONSTRAINT rheo_ledgers_group_id_fkey FOREIGN KEY (group_id) REFERENCES public.rheo_groups(id);
ALTER TABLE ONLY public.rheo_moved
    ADD CONSTRAINT rheo_moved_stream_id_fkey FOREIGN KEY (stream_id) REFERENCES public.rheo_streams(id) ON DELETE CASCADE;
ALTER TABLE ONLY public.rheo_partitions
    ADD CONSTRAINT rheo_partitions_stream_id_fkey FOREIGN KEY (stream_id) REFERENCES public.rheo_streams(id);
ALTER TABLE ONLY public.rheo_rejected
    ADD CONSTRAINT rheo_rejected_group_id_fkey FOREIGN KEY (group_id) REFERENCES public.rheo_groups(id);
ALTER TABLE ONLY public.rheo_time_marks
    ADD CONSTRAINT rheo_time_marks_stream_id_fkey FOREIGN KEY (stream_id) REFERENCES public.rheo_streams(id) ON DELETE CASCADE;
REVOKE ALL ON FUNCTION public.rheo_append(stream text, type text, key text, payload jsonb, id text, metadata jsonb, at timestamp with time zone, name text) FROM PUBLIC;
REVOKE ALL ON FUNCTION public.rheo_cancel(stream text, key text, name text) FROM PUBLIC;
