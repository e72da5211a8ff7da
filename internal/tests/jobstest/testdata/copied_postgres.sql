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
CREATE TYPE public.rheo_queue_change AS (
	lane bigint,
	first_sequence bigint,
	count_change bigint,
	waits_since bigint
);
SET default_tablespace = '';
SET default_table_access_method = heap;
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
        USING ERRCODE = 'serialization_failure', CONSTRAINT = (parse_ident($n$"rheo_lease_held"$n$))[1],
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
DECLARE
    given_token ALIAS FOR token;
BEGIN
    IF EXISTS (SELECT FROM "rheo_ledgers" l WHERE l.group_id = of_group AND l.partition = in_partition AND l.token = given_token) THEN
        RETURN QUERY
        SELECT c.cursor, c.lowest, c.in_flight, c.retrying, c.behind, c.waiting_for_time, c.waiting_for_key, c.estimated
        FROM "rheo_count_open"(of_group, in_partition, config, now) c;
    END IF;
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
    PERFORM FROM "rheo_groups" g WHERE g.id = of_group AND g.name || '' IS NOT NULL FOR KEY SHARE SKIP LOCKED;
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
        CROSS JOIN LATERAL (SELECT g.id FROM "rheo_groups" g WHERE g.stream_id = erased.stream_id OFFSET 0) g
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
CREATE FUNCTION public.rheo_lease_in_group(of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint, OUT has_group boolean, OUT new_config text, OUT new_hash bigint, OUT leased integer, OUT must_repeat boolean, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[], OUT skipped bigint, OUT missed bigint, OUT deleted bigint, OUT key_waits boolean, OUT suspect_due boolean, OUT dead text) RETURNS record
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
    WHERE g.id = of_group AND g.name || '' IS NOT NULL;
    has_group := FOUND;
    new_hash := jsonb_hash_extended(settings, 0);
    IF NOT has_group OR new_hash IS DISTINCT FROM config_hash THEN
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
    -- 5. Save the cursor.
    IF leased > 0 OR has_expired OR progress.cursor > before.cursor OR progress.queued_count < before.queued_count THEN
        IF has_expired THEN
            progress := "rheo_sweep_leases"(progress);
        END IF;
        IF leased > "rheo_few_events"() OR hashint8(request.now + progress.cursor) & 7 = 0 THEN -- or one small fetch in eight
            progress := "rheo_raise_marks"(progress, request);
        END IF;
    END IF;
    IF leased > 0 THEN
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
CREATE FUNCTION public.rheo_list_open(of_group bigint, in_partition integer, after bigint, max_events bigint) RETURNS TABLE(sequence bigint, attempts integer, reason text, consumer text, until bigint, is_given_up boolean)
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
        SELECT lease.sequence, lease.attempts, lease.reason, lease.consumer, lease.expires, lease.is_given_up
        FROM "rheo_leases_in"(progress) lease WHERE lease.sequence + 0 > after
        UNION ALL
        (SELECT queued.sequence, queued.attempts, queued.reason, '', queued.due, queued.is_given_up
         FROM "rheo_queued" queued
         WHERE queued.group_id = of_group AND queued.partition = in_partition
           AND queued.sequence >= greatest(after + 1, progress.first_queued) AND progress.queued_count > 0
         ORDER BY queued.sequence LIMIT max_events)
    ) event
    ORDER BY event.sequence LIMIT max_events;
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
    strikes_if_alone CONSTANT integer := 4; -- its process handled nothing else, so this event is the likely cause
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
                                 is_given_up => locked.is_given_up, strikes => locked.strikes);
    END IF;
END $$;
CREATE FUNCTION public.rheo_lock_for_repair(of_group bigint, in_partition integer) RETURNS public.rheo_cursors
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM FROM "rheo_ledgers" summary WHERE summary.group_id = of_group AND summary.partition = in_partition FOR UPDATE;
    RETURN "rheo_lock_cursor"(of_group, in_partition, may_wait => true);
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
                  WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND (w.serial IN (SELECT unnest(serials))) IS TRUE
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
        WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND (w.serial IN (SELECT unnest(serials))) IS TRUE
          AND "rheo_has_conflict"(of_stream, w.partition, w.id, w.key, w.type, w.payload);
    END IF;
    DELETE FROM "rheo_pending" w WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND (w.serial IN (SELECT unnest(serials))) IS TRUE;
END $_$;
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
CREATE FUNCTION public.rheo_open_between(progress public.rheo_cursors, low bigint, high bigint) RETURNS TABLE(sequence bigint)
    LANGUAGE sql STABLE
    AS $$
    SELECT lease.sequence FROM "rheo_leases_in"(progress) lease WHERE lease.sequence + 0 BETWEEN low AND high
    UNION ALL
    SELECT queued.sequence FROM "rheo_queued" queued
    WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
      AND queued.sequence BETWEEN greatest(low, progress.first_queued) AND high AND progress.queued_count > 0
$$;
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
        PERFORM "rheo_save_cursor"(progress);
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
    PERFORM "rheo_save_cursor"(progress);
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
           CASE WHEN refusal.problem = 'early' AND refusal.refused <> ALL (free) THEN 'locked' ELSE refusal.problem END
    FROM "rheo_explain_refusals"(of_group, in_partition, sequences, claims, ended) refusal;
END $$;
CREATE FUNCTION public.rheo_spares_half(progress public.rheo_cursors, request public.rheo_fetch_request) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    SELECT (progress.failed_count + progress.put_off_count > "rheo_few_events"() AND progress.first_delayed_turn <= request.now
            AND NOT request.is_open_first AND NOT request.for_suspect) IS TRUE
$$;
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
        PERFORM "rheo_save_cursor"("rheo_sweep_leases"(progress));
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
CREATE TABLE public.jobs (
    id text NOT NULL,
    type text NOT NULL,
    key text NOT NULL,
    args text NOT NULL,
    status text DEFAULT 'queued'::text NOT NULL,
    attempt integer DEFAULT 0 NOT NULL,
    error text DEFAULT ''::text NOT NULL,
    result text DEFAULT ''::text NOT NULL,
    cancel_requested boolean DEFAULT false NOT NULL,
    version integer DEFAULT 0 NOT NULL,
    run_at timestamp without time zone NOT NULL,
    updated_at timestamp without time zone NOT NULL
);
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
    seen_at timestamp with time zone DEFAULT now() NOT NULL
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
    partition integer NOT NULL,
    token bigint DEFAULT uuid_hash_extended(gen_random_uuid(), (0)::bigint) NOT NULL
);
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
    (n.undelayed - r.waiting_for_key) AS ready,
    r.waiting_for_time,
    r.waiting_for_key,
    r.estimated,
    (GREATEST(LEAST((a.free)::numeric, (LEAST(NULLIF(ceil(c.rate), (0)::numeric), ((c.max_concurrent)::numeric - sum(r.in_flight) OVER whole_group)) - (sum(a.free) OVER so_far - (a.free)::numeric))), (0)::numeric))::bigint AS claimable
   FROM ((((((((((((public.rheo_ledgers l
     JOIN public.rheo_groups g ON ((g.id = l.group_id)))
     JOIN public.rheo_streams s ON ((s.id = g.stream_id)))
     JOIN public.rheo_partitions p ON (((p.stream_id = g.stream_id) AND (p.partition = l.partition))))
     CROSS JOIN ( SELECT public.rheo_store_time(NULL::bigint) AS now) t)
     CROSS JOIN LATERAL ( SELECT (g.config ->> 'ordering'::text) AS ordering,
            COALESCE((((g.config ->> 'max_per_key'::text))::integer > 0), false) AS has_max_per_key,
            ((g.config ->> 'max_concurrent'::text))::integer AS max_concurrent,
            COALESCE((((((g.config -> 'rate'::text) ->> 'events'::text))::numeric * '1000000000'::numeric) / NULLIF((((g.config -> 'rate'::text) ->> 'per'::text))::numeric, (0)::numeric)), (0)::numeric) AS rate) c)
     CROSS JOIN LATERAL public.rheo_count_for_view(l.group_id, l.partition, l.token, g.config, t.now) r(cursor, lowest, in_flight, retrying, behind, waiting_for_time, waiting_for_key, estimated))
     CROSS JOIN LATERAL ( SELECT COALESCE((r.lowest - 1), GREATEST(r.cursor, (p.first - 1))) AS frontier) f)
     LEFT JOIN public.rheo_events e ON (((e.stream_id = g.stream_id) AND (e.partition = l.partition) AND (e.sequence = (f.frontier + 1)))))
     LEFT JOIN public.rheo_kept k ON (((k.stream_id = g.stream_id) AND (k.partition = l.partition) AND (k.sequence = (f.frontier + 1)))))
     LEFT JOIN ( SELECT w_1.stream_id,
            w_1.partition,
            count(*) AS events,
            min(w_1.ts) AS oldest
           FROM public.rheo_pending w_1
          GROUP BY w_1.stream_id, w_1.partition) w ON (((w.stream_id = g.stream_id) AND (w.partition = l.partition))))
     CROSS JOIN LATERAL ( SELECT (GREATEST((p.high - GREATEST(r.cursor, (p.first - 1))), (0)::bigint) + COALESCE(w.events, (0)::bigint)) AS not_reached,
            (r.retrying - r.waiting_for_time) AS undelayed) n)
     CROSS JOIN LATERAL ( SELECT
                CASE
                    WHEN (((g.config ->> 'paused_until'::text))::bigint > t.now) THEN (0)::bigint
                    WHEN (( SELECT (((b.value)::jsonb ->> 'throttled_until'::text))::bigint AS int8
                       FROM public.rheo_limits b
                      WHERE ((b.group_id = g.id) AND (b.id = 0))) > t.now) THEN (0)::bigint
                    WHEN ((c.ordering = 'partition'::text) AND (((r.in_flight + r.waiting_for_time) + r.waiting_for_key) > 0)) THEN (0)::bigint
                    WHEN ((r.waiting_for_key > 0) AND ((c.ordering = 'key'::text) OR c.has_max_per_key) AND ("left"(encode(sha256(((convert_to(s.name, 'UTF8'::name) || decode('00'::text, 'hex'::text)) || convert_to(g.name, 'UTF8'::name))), 'base64'::text), 8) IN ( SELECT saturated.digest
                       FROM saturated))) THEN (n.not_reached + n.undelayed)
                    ELSE ((n.not_reached + n.undelayed) - r.waiting_for_key)
                END AS free) a)
  WINDOW whole_group AS (PARTITION BY s.name, g.name), so_far AS (PARTITION BY s.name, g.name ORDER BY l.partition);
CREATE VIEW public.rheo_leases AS
 SELECT s.name AS stream,
    g.name AS "group",
    c.partition,
    r.from_sequence,
    r.to_sequence,
        CASE
            WHEN (r.claim IS NULL) THEN 'retrying'::text
            WHEN (public.rheo_instant(r.until) <= clock_timestamp()) THEN 'expired'::text
            ELSE 'in flight'::text
        END AS state,
    (r.attempts + ((r.claim IS NOT NULL))::integer) AS attempt,
    NULLIF(r.consumer, ''::text) AS consumer,
    lpad(to_hex(r.claim), 16, '0'::text) AS claim,
        CASE
            WHEN (r.claim IS NOT NULL) THEN public.rheo_instant(r.until)
            ELSE NULL::timestamp with time zone
        END AS expires_at,
        CASE
            WHEN ((r.claim IS NULL) AND (r.until > 0)) THEN public.rheo_instant(r.until)
            ELSE NULL::timestamp with time zone
        END AS retry_at,
    NULLIF(r.reason, ''::text) AS last_error
   FROM (((public.rheo_cursors c
     JOIN public.rheo_groups g ON ((g.id = c.group_id)))
     JOIN public.rheo_streams s ON ((s.id = g.stream_id)))
     CROSS JOIN LATERAL ( SELECT min(o.sequence) AS from_sequence,
            max(o.sequence) AS to_sequence,
            o.claim,
            o.attempts,
            o.until,
            o.consumer,
            o.reason
           FROM ( SELECT e.sequence,
                    e.attempts,
                    e.reason,
                    e.consumer,
                    e.claim,
                    e.until,
                    (e.sequence - row_number() OVER (PARTITION BY e.claim, e.attempts, e.until, e.consumer, e.reason ORDER BY e.sequence)) AS run
                   FROM ( SELECT f.sequence,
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
                          WHERE ((c.queued_count > 0) AND (q.group_id = c.group_id) AND (q.partition = c.partition) AND (q.sequence >= c.first_queued))) e) o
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
CREATE TABLE public.rheo_time_marks (
    stream_id bigint NOT NULL,
    first bigint NOT NULL,
    last bigint NOT NULL,
    oldest bigint NOT NULL,
    newest bigint NOT NULL,
    partition integer NOT NULL
);
INSERT INTO public.jobs VALUES ('old/UDO2UIDHEYQ4VWJ3RDUDTOHJ2Q', 'export', 'succeeded', '"succeeded"', 'succeeded', 1, '', 'old result', false, 2, '2027-01-09 20:43:34.939008', '2027-01-09 20:43:35.049346');
INSERT INTO public.jobs VALUES ('old/3NTQMNJVU7MFCJIG637JR4VZ2I', 'export', 'failed', '"failed"', 'failed', 1, 'the server is busy', '', false, 2, '2027-01-09 20:43:35.056088', '2027-01-09 20:43:35.070912');
INSERT INTO public.jobs VALUES ('old/7ZMWKWSVIMKEGW5652Z3H2GM42', 'export', 'retrying', '"retrying"', 'retrying', 1, 'the server is busy', '', false, 2, '2027-01-09 20:43:35.079118', '2027-01-09 20:43:35.088373');
INSERT INTO public.jobs VALUES ('old/01a2fc31-3d6c-7847-880a-8ae80e215798', 'export', 'appended', '""', 'retrying', 1, 'the server is busy', '', false, 2, '2027-01-09 20:43:35.165326', '2027-01-09 20:43:35.166018');
INSERT INTO public.jobs VALUES ('old/C6FGRQRUZ7I75PZT7G4OOWQLAR', 'export', 'crashed', '"crashed"', 'running', 1, 'the server is busy', '', false, 2, '2027-01-09 20:43:35.096193', '2027-01-09 20:43:35.140316');
INSERT INTO public.jobs VALUES ('old/PTCLFPUWLMUBPNNCK4YGPDKKIG', 'export', '', '""', 'queued', 0, '', '', false, 0, '2027-01-09 20:43:35.190286', '2027-01-09 20:43:35.190287');
INSERT INTO public.jobs VALUES ('old/CVI2JX7GN4MA5JJLPBRVRXGAID', 'export', 'delayed', '"delayed"', 'queued', 0, '', '', false, 0, '2027-01-09 21:43:35.200958', '2027-01-09 20:43:35.200959');
INSERT INTO public.jobs VALUES ('old/2TY467W4NJPZS65V2IVNW2RXP7', 'export', 'queued', '"queued"', 'queued', 0, '', '', false, 0, '2027-01-09 20:43:35.179729', '2027-01-09 20:43:35.17973');
INSERT INTO public.jobs VALUES ('old/DEIOMO3QURCXDKUI4OQNNXWMTU', 'export', 'cancelled', '"cancelled"', 'cancelled', 0, '', '', true, 0, '2027-01-09 20:43:35.196606', '2027-01-09 20:43:35.219338');
INSERT INTO public.jobs VALUES ('old2/01a2fc31-3dc7-7375-a1de-437b7f60c9d8', 'export', 'appended2', '""', 'retrying', 1, 'the server is busy', '', false, 2, '2027-01-09 20:43:35.327505', '2027-01-09 20:43:35.336913');
INSERT INTO public.jobs VALUES ('old2/2OBMNCHSJSM2RDWFF4YIPHCK5G', 'export', 'cancelled2', '""', 'cancelled', 0, '', '', true, 0, '2027-01-09 20:43:35.382579', '2027-01-09 20:43:35.391847');
INSERT INTO public.rheo_cursors VALUES (1190805459, 5, 0, 3, 3, 0, 3, NULL, 1799531015095523, 1799527430041810, 1799527430041810, NULL, 0, true);
INSERT INTO public.rheo_cursors VALUES (1272554367, 1, 0, 1, 1, 0, 1, NULL, 1799531015346451, 1799527430307731, 1799527430307731, NULL, 0, true);
INSERT INTO public.rheo_events VALUES (1835703566, 1, '2027-01-09 20:43:34.940536+00', 0, 'old/UDO2UIDHEYQ4VWJ3RDUDTOHJ2Q', 'succeeded', 'export', NULL, '"succeeded"', NULL);
INSERT INTO public.rheo_events VALUES (1835703566, 2, '2027-01-09 20:43:35.057248+00', 0, 'old/3NTQMNJVU7MFCJIG637JR4VZ2I', 'failed', 'export', NULL, '"failed"', NULL);
INSERT INTO public.rheo_events VALUES (1835703566, 3, '2027-01-09 20:43:35.079536+00', 0, 'old/7ZMWKWSVIMKEGW5652Z3H2GM42', 'retrying', 'export', NULL, '"retrying"', NULL);
INSERT INTO public.rheo_events VALUES (1835703566, 4, '2027-01-09 20:43:35.096795+00', 0, 'old/C6FGRQRUZ7I75PZT7G4OOWQLAR', 'crashed', 'export', NULL, '"crashed"', NULL);
INSERT INTO public.rheo_events VALUES (1835703566, 5, '2027-01-09 20:43:35.148517+00', 0, '01a2fc31-3d6c-7847-880a-8ae80e215798', 'appended', 'export', NULL, '""', NULL);
INSERT INTO public.rheo_events VALUES (1835703566, 6, '2027-01-09 20:43:35.183887+00', 0, 'old/2TY467W4NJPZS65V2IVNW2RXP7', 'queued', 'export', NULL, '"queued"', NULL);
INSERT INTO public.rheo_events VALUES (1835703566, 7, '2027-01-09 20:43:35.190691+00', 0, 'old/PTCLFPUWLMUBPNNCK4YGPDKKIG', '', 'export', NULL, '""', NULL);
INSERT INTO public.rheo_events VALUES (1835703566, 8, '2027-01-09 20:43:35.199147+00', 0, 'old/DEIOMO3QURCXDKUI4OQNNXWMTU', 'cancelled', 'export', NULL, '"cancelled"', NULL);
INSERT INTO public.rheo_events VALUES (1285524900, 1, '2027-01-09 20:43:35.239216+00', 0, '01a2fc31-3dc7-7375-a1de-437b7f60c9d8', 'appended2', 'export', NULL, '""', NULL);
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1190805459, 1835703566, 'workers', '2027-01-09 20:43:34.935735+00', '{"start": "", "history": {"filters": [{"filter": "{}", "number": 0}], "complete": true}, "ordering": "key", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000, "default_ordering": true}', '2027-01-09 20:43:34.973889+00');
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1272554367, 1285524900, 'workers', '2027-01-09 20:43:35.23801+00', '{"start": "", "history": {"filters": [{"filter": "{}", "number": 0}], "complete": true}, "ordering": "key", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000, "default_ordering": true}', '2027-01-09 20:43:35.312891+00');
INSERT INTO public.rheo_ledgers VALUES (1190805459, 0, -7855691639727317524);
INSERT INTO public.rheo_ledgers VALUES (1272554367, 0, -1530169815715561431);
INSERT INTO public.rheo_limits VALUES (0, 1808923211930150391, 1799527415375123, 1799527595375123, '{"id":"1808923211930150391","name":"shop-1","version":"(devel)","groups":[{"stopped":true,"digests":"EsbJHP72Huhw9n39"}],"uptime":449}');
INSERT INTO public.rheo_migrations VALUES (1, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (2, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (3, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (4, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (5, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (6, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (7, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (8, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (9, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-10, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (10, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-11, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (11, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-12, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (12, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-13, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (13, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-14, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (14, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-15, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (15, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-16, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (16, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-17, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (17, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-18, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (18, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-19, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (19, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-20, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (20, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-21, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (21, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-22, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (22, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-23, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (23, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-24, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (24, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-25, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (25, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-26, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (26, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-27, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (27, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-28, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (28, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-29, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (29, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-30, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (30, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-31, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (31, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-32, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (32, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (-33, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (33, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_migrations VALUES (34, '2027-01-09 20:43:34.653358+00');
INSERT INTO public.rheo_partitions VALUES (1835703566, 0, 8, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1285524900, 0, 1, 1, NULL);
INSERT INTO public.rheo_pending OVERRIDING SYSTEM VALUE VALUES (8, 1285524900, '2027-01-09 20:43:35.387196+00', 0, 'old2/2OBMNCHSJSM2RDWFF4YIPHCK5G', 'cancelled2', 'export', NULL, '""', false);
INSERT INTO public.rheo_queued VALUES (1190805459, 3, 3713341975626244292, 1799531015095523, 0, 1, 0, false, false, false, 'the server is busy');
INSERT INTO public.rheo_queued VALUES (1190805459, 4, 5078204478815830087, 1799531015141498, 0, 1, 0, false, false, false, 'the server is busy');
INSERT INTO public.rheo_queued VALUES (1190805459, 5, 98036419937023273, 1799531015167024, 0, 1, 0, false, false, false, 'the server is busy');
INSERT INTO public.rheo_queued VALUES (1272554367, 1, 1292976514138606602, 1799531015346451, 0, 1, 0, false, false, false, 'the server is busy');
INSERT INTO public.rheo_queues VALUES (1190805459, 3713341975626244292, 1, 3, 0, 1799531015095523, 0, true, 0, NULL, 1799531015095523);
INSERT INTO public.rheo_queues VALUES (1190805459, 5078204478815830087, 1, 4, 0, 1799531015141498, 0, true, 0, NULL, 1799531015141498);
INSERT INTO public.rheo_queues VALUES (1190805459, 98036419937023273, 1, 5, 0, 1799531015167024, 0, true, 0, NULL, 1799531015167024);
INSERT INTO public.rheo_queues VALUES (1272554367, 1292976514138606602, 1, 1, 0, 1799531015346451, 0, true, 0, NULL, 1799531015346451);
INSERT INTO public.rheo_rejected VALUES (1190805459, 2, '2027-01-09 20:43:35.072745+00', 0, 1, 'the server is busy');
INSERT INTO public.rheo_rejected_counts VALUES (1190805459, 1, 0);
INSERT INTO public.rheo_scheduled VALUES (1835703566, '2027-01-09 21:43:35.200959+00', NULL, 0, 9, '01a2fc31-3da1-747c-9877-2cf116a1d5e7', 'old/CVI2JX7GN4MA5JJLPBRVRXGAID', 'old/CVI2JX7GN4MA5JJLPBRVRXGAID', 'delayed', 'export', NULL, '"delayed"');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1835703566, 'old', 1, '2027-01-09 20:43:34.930388+00', '{"partitions": 1}');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1285524900, 'old2', 1, '2027-01-09 20:43:35.222166+00', '{"partitions": 1}');
SELECT pg_catalog.setval('public.rheo_groups_id_seq', 1, false);
SELECT pg_catalog.setval('public.rheo_pending_serial_seq', 8, true);
SELECT pg_catalog.setval('public.rheo_streams_id_seq', 1, false);
ALTER TABLE ONLY public.jobs
    ADD CONSTRAINT jobs_pkey PRIMARY KEY (id);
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
ALTER TABLE ONLY public.rheo_time_marks
    ADD CONSTRAINT rheo_time_marks_pkey PRIMARY KEY (stream_id, partition, last, first);
CREATE INDEX jobs_status ON public.jobs USING btree (status, run_at);
CREATE UNIQUE INDEX jobs_unique ON public.jobs USING btree (key, type) WHERE ((key <> ''::text) AND (status = ANY (ARRAY['queued'::text, 'running'::text, 'retrying'::text])));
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
CREATE CONSTRAINT TRIGGER rheo_commit_noted AFTER INSERT ON public.rheo_noted DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.rheo_commit_noted();
CREATE TRIGGER rheo_count_added AFTER INSERT ON public.rheo_rejected REFERENCING NEW TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION public.rheo_count_rejected();
CREATE TRIGGER rheo_count_removed AFTER DELETE ON public.rheo_rejected REFERENCING OLD TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION public.rheo_count_rejected();
CREATE TRIGGER rheo_count_truncated AFTER TRUNCATE ON public.rheo_rejected FOR EACH STATEMENT EXECUTE FUNCTION public.rheo_count_rejected();
CREATE TRIGGER rheo_drop_cursor AFTER DELETE ON public.rheo_ledgers FOR EACH ROW EXECUTE FUNCTION public.rheo_drop_cursor();
CREATE TRIGGER rheo_finish_erased AFTER UPDATE ON public.rheo_events REFERENCING NEW TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION public.rheo_finish_erased();
CREATE TRIGGER rheo_finish_erased AFTER DELETE ON public.rheo_kept REFERENCING OLD TABLE AS changed FOR EACH STATEMENT WHEN ((current_setting('rheo.is_erasing'::text, true) = 'on'::text)) EXECUTE FUNCTION public.rheo_finish_erased();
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
