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
CREATE FUNCTION public.rheo_ack_event(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS bytea
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET search_path TO 'public', 'pg_temp'
    AS $$
DECLARE
    result bytea;
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        PERFORM FROM "rheo_ledgers" l WHERE l.group_id = of_group AND l.partition = in_partition FOR UPDATE;
    END IF;
    INSERT INTO "rheo_acked" (group_id, partition, sequence, claim, taken)
    SELECT of_group, in_partition, with_sequence, with_claim, l.taken FROM "rheo_ledgers" l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1
    ON CONFLICT DO NOTHING;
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
BEGIN
    SELECT g.id INTO of_id FROM "rheo_streams" s JOIN "rheo_groups" g ON g.stream_id = s.id WHERE s.name = of_stream AND g.name = of_group;
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        -- At its commit, such a transaction does not see what has changed since it began. So nobody may change the ledgers.
        PERFORM FROM "rheo_ledgers" l WHERE l.group_id = of_id AND l.partition = ANY (wanted) ORDER BY l.partition FOR UPDATE;
    END IF;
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
    RETURN json_build_object('repeated', repeated, 'ledgers', (
        SELECT json_agg(json_build_object('partition', l.partition, 'cursor', l.cursor, 'ledger', encode(l.ledger, 'base64')))
        FROM "rheo_ledgers" l WHERE l.group_id = of_id AND l.partition = ANY (wanted)));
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
    IF abs(micros - coalesce(nullif(current_setting(notified, true), ''), '0')::bigint) >= 50000 THEN
        PERFORM pg_notify('rheo_' || $n$"rheo_pending"$n$::regclass::oid, 'p:' || stream), set_config(notified, micros::text, false);
    END IF;
    RETURN id;
END $_$;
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
        DELETE FROM "rheo_waiting" WHERE ctid = ANY (ARRAY(
            SELECT (SELECT w.ctid FROM "rheo_waiting" w WHERE w.set_id = of_set AND w.last = n) FROM unnest(removed) AS n));
        INSERT INTO "rheo_waiting" (set_id, group_id, partition, first, last, lane, rank, turn, due, attempt, reason)
        SELECT of_set, of_group, in_partition, a.* FROM unnest(firsts, lasts, lanes, ranks, turns, dues, attempts, reasons) a;
    END IF;
END $$;
CREATE FUNCTION public.rheo_check_acked() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    IF NEW.taken < 0 AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN -- see ack_events
        PERFORM FROM public.rheo_ledgers l WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition FOR UPDATE;
    END IF;
    PERFORM pg_advisory_xact_lock_shared(TG_RELID::integer, NEW.group_id::integer);
    IF (SELECT l.taken = NEW.taken OR l.leases @> (((l.version # NEW.claim) >> 2) + NEW.sequence) FROM public.rheo_ledgers l
        WHERE l.group_id = NEW.group_id AND l.partition BETWEEN NEW.partition AND NEW.partition ORDER BY l.partition DESC LIMIT 1) THEN
        RETURN NULL; -- this is the usual case, so PostgreSQL seldom has to plan and run what follows
    END IF;
    IF NOT EXISTS (
        SELECT FROM public.rheo_ledgers l
        CROSS JOIN LATERAL public.rheo_ledger_runs(nullif(l.ledger, '')) r
        WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition
          AND NEW.sequence BETWEEN r.from_sequence AND r.to_sequence AND r.claim = lpad(to_hex(NEW.claim), 16, '0')
    ) THEN
        RAISE EXCEPTION 'the lease of event % in partition % was lost before the commit', NEW.sequence, NEW.partition
        USING ERRCODE = 'serialization_failure', CONSTRAINT = TG_NAME, HINT = 'Return the error from the handler. The event is delivered again.';
    END IF;
    RETURN NULL;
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
CREATE FUNCTION public.rheo_find_conflict(of_stream bigint, partitions integer[], ids text[], keys text[], types text[], payloads text[]) RETURNS TABLE(in_partition integer, with_id text)
    LANGUAGE sql STABLE
    SET search_path TO 'public', 'pg_temp'
    AS $$
    SELECT i.partition, i.id FROM unnest(partitions, ids, keys, types, payloads) AS i(partition, id, key, type, payload)
    WHERE "rheo_has_conflict"(of_stream, i.partition, i.id, i.key, i.type, i.payload::jsonb) LIMIT 1
$$;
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
      AND w.serial > coalesce((SELECT m.through FROM "rheo_moved" m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1), 0)
    ORDER BY w.serial LIMIT 1;
    RETURN FOUND;
END $$;
CREATE FUNCTION public.rheo_instant(micros bigint) RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE STRICT
    AS $$
    SELECT timestamptz 'epoch' + (micros / 1000000) * interval '1 second' + (micros % 1000000) * interval '1 microsecond'
$$;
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
CREATE FUNCTION public.rheo_move_pending(of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json) RETURNS record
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
    locations tid[];
    touched   integer[];
    is_cut    boolean;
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
    SELECT * INTO mark FROM "rheo_moved" m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1;
    SELECT array_agg(w.ctid) FILTER (WHERE w.fits), array_agg(DISTINCT w.partition ORDER BY w.partition) FILTER (WHERE w.fits),
           coalesce(max(w.serial) FILTER (WHERE w.fits), 0), count(*) = max_events OR NOT bool_and(w.fits)
    INTO locations, touched, last_serial, is_cut
    FROM (
        SELECT w.*, sum(w.bytes) OVER (ORDER BY w.serial ROWS UNBOUNDED PRECEDING) - w.bytes < max_bytes AS fits
        FROM (
            SELECT w.ctid, w.partition, w.serial, pg_column_size(w.payload) + coalesce(pg_column_size(w.metadata), 0) AS bytes
            FROM "rheo_pending" w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT max_events
        ) w
    ) w;
    newest_serial := last_serial;
    IF locations IS NULL THEN
        RETURN;
    END IF;
    IF is_cut THEN
        SELECT w.serial INTO newest_serial FROM "rheo_pending" w WHERE w.stream_id = of_stream ORDER BY w.serial DESC LIMIT 1;
    END IF;
    IF last_serial >= coalesce(mark.candidate, 0) + 16 THEN
        PERFORM "rheo_raise_moved"(of_stream, mark, last_serial, cardinality(locations));
    END IF;
    -- An append locks the partitions in the same order. The next statement sees all that it has added.
    SELECT array_agg(p.high), max(p.indexed_stream) INTO highs, indexed
    FROM (SELECT * FROM "rheo_partitions" p WHERE p.stream_id = of_stream AND p.partition = ANY (touched) ORDER BY p.partition FOR UPDATE) p;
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
            FROM (SELECT DISTINCT ON (w.partition, w.id) w.* FROM "rheo_pending" w WHERE w.ctid = ANY (locations) ORDER BY w.partition, w.id, w.serial) f
            WHERE (SELECT e.id FROM "rheo_events" e
                   WHERE e.stream_id = of_stream AND e.partition = f.partition AND e.id BETWEEN f.id AND f.id ORDER BY e.id LIMIT 1) IS NULL
            RETURNING partition
        )
        SELECT i.partition, count(*) AS events FROM inserted i GROUP BY i.partition
    LOOP
        UPDATE "rheo_partitions" p SET high = p.high + added.events WHERE p.stream_id = of_stream AND p.partition = added.partition;
        missing := missing - added.events;
    END LOOP;
    IF missing > 0 THEN
        SELECT json_agg(json_build_object('partition', w.partition, 'id', w.id, 'type', w.type) ORDER BY w.serial) INTO dropped
        FROM "rheo_pending" w WHERE w.ctid = ANY (locations) AND "rheo_has_conflict"(of_stream, w.partition, w.id, w.key, w.type, w.payload);
    END IF;
    DELETE FROM "rheo_pending" w WHERE w.ctid = ANY (locations);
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
SET default_tablespace = '';
SET default_table_access_method = heap;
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
CREATE FUNCTION public.rheo_schedule(of_stream bigint, events jsonb) RETURNS json
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
BEGIN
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
CREATE FUNCTION public.rheo_sequence_pending(of_stream bigint) RETURNS TABLE(dropped_partition integer, dropped_id text, dropped_type text)
    LANGUAGE sql
    SET search_path TO 'public', 'pg_temp'
    AS $$
    SELECT d.* FROM "rheo_move_pending"(of_stream, true, 500, 4194304) m, json_to_recordset(m.dropped) AS d(partition integer, id text, type text)
$$;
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
    leases int8multirange
)
WITH (fillfactor='30', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0');
ALTER TABLE ONLY public.rheo_ledgers ALTER COLUMN ledger SET STORAGE EXTERNAL;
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
 SELECT s.name AS stream,
    g.name AS "group",
    l.partition,
    f.frontier,
    p.high AS last,
    (GREATEST((p.high - f.frontier), (0)::bigint) + COALESCE(w.events, (0)::bigint)) AS lag,
    (((GREATEST((p.high - GREATEST(l.cursor, (p.first - 1))), (0)::bigint) + r.in_flight) + r.retrying) + COALESCE(w.events, (0)::bigint)) AS unfinished,
    r.in_flight,
    r.retrying,
    COALESCE(e.ts, w.oldest) AS oldest_unfinished
   FROM ((((((((public.rheo_ledgers l
     JOIN public.rheo_groups g ON ((g.id = l.group_id)))
     JOIN public.rheo_streams s ON ((s.id = g.stream_id)))
     JOIN public.rheo_partitions p ON (((p.stream_id = g.stream_id) AND (p.partition = l.partition))))
     CROSS JOIN LATERAL ( SELECT
                CASE
                    WHEN (l.frontier = l.cursor) THEN GREATEST(l.frontier, (p.first - 1))
                    ELSE l.frontier
                END AS frontier) f)
     LEFT JOIN public.rheo_events e ON (((e.stream_id = g.stream_id) AND (e.partition = l.partition) AND (e.sequence = (f.frontier + 1)))))
     LEFT JOIN ( SELECT w_1.stream_id,
            w_1.partition,
            count(*) AS events,
            min(w_1.ts) AS oldest
           FROM public.rheo_pending w_1
          GROUP BY w_1.stream_id, w_1.partition) w ON (((w.stream_id = g.stream_id) AND (w.partition = l.partition))))
     CROSS JOIN LATERAL public.rheo_split_ledger(l.ledger) x(set_id, events, runs))
     CROSS JOIN LATERAL ( SELECT (COALESCE(sum(ranges.events) FILTER (WHERE ranges.in_flight), (0)::numeric))::bigint AS in_flight,
            ((COALESCE(sum(ranges.events) FILTER (WHERE (NOT ranges.in_flight)), (0)::numeric))::bigint + x.events) AS retrying
           FROM ( SELECT ((d.to_sequence - d.from_sequence) + 1) AS events,
                    ((d.state = 'leased'::text) AND (public.rheo_instant(d.at_micros) > clock_timestamp())) AS in_flight
                   FROM public.rheo_ledger_runs(x.runs) d(from_sequence, to_sequence, state, attempt, at_micros, claim, consumer, reason)) ranges) r);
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
          WHERE (w.set_id = x.set_id)) r);
CREATE TABLE public.rheo_migrations (
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);
ALTER TABLE public.rheo_pending ALTER COLUMN serial ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.rheo_pending_serial_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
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
ALTER TABLE public.rheo_streams ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.rheo_streams_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.rheo_acked VALUES (1570358319, 7, 6522989807852532447, 0, 0);
INSERT INTO public.rheo_events VALUES (1996056408, 1, '2026-12-26 19:55:48.929299+00', 2, 'v-1', 'alice', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1996056408, 1, '2026-12-26 19:55:48.946625+00', 0, 'v-3', 'bob', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1996056408, 2, '2026-12-26 19:55:48.946619+00', 2, 'v-2', 'alice', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1996056408, 2, '2026-12-26 19:55:48.97439+00', 0, 'v-4', 'bob', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1559710232, 1, '2026-12-26 19:55:48.981931+00', 1, 'r-0', '', '', NULL, NULL, NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 1, '2026-12-26 19:55:49.099808+00', 0, 'm-1', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 2, '2026-12-26 19:55:49.099813+00', 0, 'm-2', 'k-2', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 3, '2026-12-26 19:55:49.099813+00', 0, 'm-3', 'k-3', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 4, '2026-12-26 19:55:49.099813+00', 0, 'm-4', 'k-4', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 5, '2026-12-26 19:55:49.099813+00', 0, 'm-5', 'k-5', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 6, '2026-12-26 19:55:49.099813+00', 0, 'm-6', 'k-6', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 7, '2026-12-26 19:55:49.099814+00', 0, 'm-7', 'k-7', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 8, '2026-12-26 19:55:49.099814+00', 0, 'm-8', 'k-8', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 9, '2026-12-26 19:55:49.099814+00', 0, 'm-9', 'k-9', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 10, '2026-12-26 19:55:49.099814+00', 0, 'm-10', 'k-10', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 11, '2026-12-26 19:55:49.099814+00', 0, 'm-11', 'k-11', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 12, '2026-12-26 19:55:49.099815+00', 0, 'm-12', 'k-12', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 13, '2026-12-26 19:55:49.099815+00', 0, 'm-13', 'k-13', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 14, '2026-12-26 19:55:49.099815+00', 0, 'm-14', 'k-14', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 15, '2026-12-26 19:55:49.099815+00', 0, 'm-15', 'k-15', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 16, '2026-12-26 19:55:49.099815+00', 0, 'm-16', 'k-16', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 17, '2026-12-26 19:55:49.099815+00', 0, 'm-17', 'k-17', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 18, '2026-12-26 19:55:49.099816+00', 0, 'm-18', 'k-18', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 19, '2026-12-26 19:55:49.099816+00', 0, 'm-19', 'k-19', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 20, '2026-12-26 19:55:49.099816+00', 0, 'm-20', 'k-20', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 21, '2026-12-26 19:55:49.099816+00', 0, 'm-21', 'k-21', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 22, '2026-12-26 19:55:49.099816+00', 0, 'm-22', 'k-22', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 23, '2026-12-26 19:55:49.099817+00', 0, 'm-23', 'k-23', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 24, '2026-12-26 19:55:49.099817+00', 0, 'm-24', 'k-24', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 25, '2026-12-26 19:55:49.099817+00', 0, 'm-25', 'k-25', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 26, '2026-12-26 19:55:49.099817+00', 0, 'm-26', 'k-26', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 27, '2026-12-26 19:55:49.099817+00', 0, 'm-27', 'k-27', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 28, '2026-12-26 19:55:49.099818+00', 0, 'm-28', 'k-28', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 29, '2026-12-26 19:55:49.099818+00', 0, 'm-29', 'k-29', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 30, '2026-12-26 19:55:49.099818+00', 0, 'm-30', 'k-30', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 31, '2026-12-26 19:55:49.099818+00', 0, 'm-31', 'k-31', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 32, '2026-12-26 19:55:49.099818+00', 0, 'm-32', 'k-32', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 33, '2026-12-26 19:55:49.099818+00', 0, 'm-33', 'k-33', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 34, '2026-12-26 19:55:49.099819+00', 0, 'm-34', 'k-34', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 35, '2026-12-26 19:55:49.099819+00', 0, 'm-35', 'k-35', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 36, '2026-12-26 19:55:49.099819+00', 0, 'm-36', 'k-36', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 37, '2026-12-26 19:55:49.099819+00', 0, 'm-37', 'k-37', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 38, '2026-12-26 19:55:49.099819+00', 0, 'm-38', 'k-38', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 39, '2026-12-26 19:55:49.099819+00', 0, 'm-39', 'k-39', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 40, '2026-12-26 19:55:49.09982+00', 0, 'm-40', 'k-40', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 41, '2026-12-26 19:55:49.09982+00', 0, 'm-41', 'k-41', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 42, '2026-12-26 19:55:49.09982+00', 0, 'm-42', 'k-42', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 43, '2026-12-26 19:55:49.09982+00', 0, 'm-43', 'k-43', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 44, '2026-12-26 19:55:49.09982+00', 0, 'm-44', 'k-44', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 45, '2026-12-26 19:55:49.099821+00', 0, 'm-45', 'k-45', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 46, '2026-12-26 19:55:49.099821+00', 0, 'm-46', 'k-46', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 47, '2026-12-26 19:55:49.099821+00', 0, 'm-47', 'k-47', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 48, '2026-12-26 19:55:49.099821+00', 0, 'm-48', 'k-48', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 49, '2026-12-26 19:55:49.099821+00', 0, 'm-49', 'k-49', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 50, '2026-12-26 19:55:49.099821+00', 0, 'm-50', 'k-50', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 51, '2026-12-26 19:55:49.099822+00', 0, 'm-51', 'k-51', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 52, '2026-12-26 19:55:49.099822+00', 0, 'm-52', 'k-52', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 53, '2026-12-26 19:55:49.099822+00', 0, 'm-53', 'k-53', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 54, '2026-12-26 19:55:49.099822+00', 0, 'm-54', 'k-54', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 55, '2026-12-26 19:55:49.099822+00', 0, 'm-55', 'k-55', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 56, '2026-12-26 19:55:49.099822+00', 0, 'm-56', 'k-56', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 57, '2026-12-26 19:55:49.099823+00', 0, 'm-57', 'k-57', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 58, '2026-12-26 19:55:49.099823+00', 0, 'm-58', 'k-58', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 59, '2026-12-26 19:55:49.099823+00', 0, 'm-59', 'k-59', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 60, '2026-12-26 19:55:49.099823+00', 0, 'm-60', 'k-60', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 61, '2026-12-26 19:55:49.099823+00', 0, 'm-61', 'k-61', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 62, '2026-12-26 19:55:49.099823+00', 0, 'm-62', 'k-62', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 63, '2026-12-26 19:55:49.099824+00', 0, 'm-63', 'k-63', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 64, '2026-12-26 19:55:49.099824+00', 0, 'm-64', 'k-64', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 65, '2026-12-26 19:55:49.099824+00', 0, 'm-65', 'k-65', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 66, '2026-12-26 19:55:49.099824+00', 0, 'm-66', 'k-66', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 67, '2026-12-26 19:55:49.099824+00', 0, 'm-67', 'k-67', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 68, '2026-12-26 19:55:49.099824+00', 0, 'm-68', 'k-68', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 69, '2026-12-26 19:55:49.099825+00', 0, 'm-69', 'k-69', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 70, '2026-12-26 19:55:49.099825+00', 0, 'm-70', 'k-70', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 71, '2026-12-26 19:55:49.194173+00', 0, 'm-71', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 72, '2026-12-26 19:55:49.194181+00', 0, 'm-72', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 73, '2026-12-26 19:55:49.194181+00', 0, 'm-73', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 74, '2026-12-26 19:55:49.194181+00', 0, 'm-74', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 75, '2026-12-26 19:55:49.194181+00', 0, 'm-75', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 76, '2026-12-26 19:55:49.194182+00', 0, 'm-76', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 77, '2026-12-26 19:55:49.194182+00', 0, 'm-77', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 78, '2026-12-26 19:55:49.194182+00', 0, 'm-78', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 79, '2026-12-26 19:55:49.194182+00', 0, 'm-79', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 80, '2026-12-26 19:55:49.194183+00', 0, 'm-80', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 81, '2026-12-26 19:55:49.194183+00', 0, 'm-81', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 82, '2026-12-26 19:55:49.194183+00', 0, 'm-82', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 83, '2026-12-26 19:55:49.194183+00', 0, 'm-83', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 84, '2026-12-26 19:55:49.194183+00', 0, 'm-84', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 85, '2026-12-26 19:55:49.194184+00', 0, 'm-85', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 86, '2026-12-26 19:55:49.194184+00', 0, 'm-86', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 87, '2026-12-26 19:55:49.194184+00', 0, 'm-87', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 88, '2026-12-26 19:55:49.194184+00', 0, 'm-88', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 89, '2026-12-26 19:55:49.194184+00', 0, 'm-89', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 90, '2026-12-26 19:55:49.194184+00', 0, 'm-90', 'k-1', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1168422311, 91, '2026-12-26 19:55:49.194185+00', 0, 'm-91', 'k-91', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1888460636, 4, '2026-03-14 09:30:04.123456+00', 0, 'o-4', 'zoë-4', 'order.placed', '{"tenant": "a"}', '[4]', 1888460636);
INSERT INTO public.rheo_events VALUES (1888460636, 5, '2026-03-14 09:30:05.123456+00', 0, 'o-5', 'zoë-5', 'order.placed', '{"tenant": "a"}', '[5]', 1888460636);
INSERT INTO public.rheo_events VALUES (1888460636, 6, '2026-03-14 09:30:06.123456+00', 0, 'o-6', 'zoë-6', 'order.placed', '{"tenant": "a"}', '[6]', 1888460636);
INSERT INTO public.rheo_events VALUES (1888460636, 7, '2026-03-14 09:30:07.123456+00', 0, 'o-7', 'zoë-7', 'order.placed', '{"tenant": "a"}', '[7]', 1888460636);
INSERT INTO public.rheo_events VALUES (1888460636, 8, '2026-03-14 09:30:08.123456+00', 0, 'o-8', 'zoë-8', 'order.placed', '{"tenant": "a"}', '[8]', 1888460636);
INSERT INTO public.rheo_events VALUES (1888460636, 10, '2026-03-14 09:30:10.123456+00', 0, 'o-10', 'zoë-10', 'order.placed', '{"tenant": "a"}', '[10]', 1888460636);
INSERT INTO public.rheo_events VALUES (1888460636, 11, '2026-03-14 09:30:11.123456+00', 0, 'o-11', 'zoë-11', 'order.placed', '{"tenant": "a"}', '[11]', 1888460636);
INSERT INTO public.rheo_events VALUES (1888460636, 12, '2026-03-14 09:30:12.123456+00', 0, 'o-12', 'zoë-12', 'order.placed', '{"tenant": "a"}', '[12]', 1888460636);
INSERT INTO public.rheo_events VALUES (1888460636, 9, '2026-03-14 09:30:09.123456+00', 0, 'o-9', '', 'order.placed', NULL, NULL, 1888460636);
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (2120048243, 1996056408, 'count', '2026-12-26 19:55:48.927697+00', '{"start": "", "ordering": "key", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2026-12-26 19:55:48.927697+00');
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1684195755, 1168422311, 'any-order', '2026-12-26 19:55:49.09642+00', '{"start": "", "ordering": "none", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2026-12-26 19:55:49.09642+00');
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1402284302, 1168422311, 'by-key', '2026-12-26 19:55:49.099314+00', '{"start": "", "ordering": "key", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2026-12-26 19:55:49.099314+00');
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1570358319, 1888460636, 'billing', '2026-12-26 19:55:49.247481+00', '{"start": "", "ordering": "none", "max_attempts": 7, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2026-12-26 19:55:49.247481+00');
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1276920579, 1888460636, 'shipping', '2026-12-26 19:55:49.264531+00', '{"start": "end", "filter": {"types": ["order.placed"]}, "paused": "stocktaking", "ordering": "partition", "max_attempts": 25, "paused_until": 9223372036854775807, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2026-12-26 19:55:49.264531+00');
INSERT INTO public.rheo_kept VALUES (1888460636, 2, '2026-03-14 09:30:02.123456+00', 0, 'o-2', 'zoë-2', 'order.placed', '{"tenant": "a"}', '[2]');
INSERT INTO public.rheo_ledgers VALUES (2120048243, 0, 0, 0, 9223372036854775807, -9223372036854775808, 1, '\x', 0, NULL);
INSERT INTO public.rheo_ledgers VALUES (1276920579, 0, 12, 12, 9223372036854775807, -9223372036854775808, 0, '\x', 0, NULL);
INSERT INTO public.rheo_ledgers VALUES (2120048243, 4771156720239279937, 2, 0, 0, -9223372036854775808, 2, '\x0102022801046275737996aeeefcab8fc0061085284db4', 0, NULL);
INSERT INTO public.rheo_ledgers VALUES (2120048243, 2332884838369478359, 1, 1, 9223372036854775807, -9223372036854775808, 0, '\x01010073a987d6', 0, NULL);
INSERT INTO public.rheo_ledgers VALUES (1684195755, 3687276450097371592, 91, 0, 1829850949112624, -9223372036854775808, 0, '\x045b00c8839be4828288c261c9f1bedaa4d2a0b22046460001b0a6c1fed587a0030000688166b5', 0, NULL);
INSERT INTO public.rheo_ledgers VALUES (1402284302, 8995555626064460413, 91, 0, 1829850949155640, -9223372036854775808, 0, '\x045b009380e298eaf3a3a22e9185cad0b09ac8be715a460001b8f6c3fed587a003010050768d0e', 0, NULL);
INSERT INTO public.rheo_ledgers VALUES (1570358319, 1258551427978987922, 8, 4, 1798314949337723, -9223372036854775808, 0, '\x0108032a0301086e6f2073746f636bfec396fdab8fc006250000df328b82ab50865a829e96fdab8fc00602036f6c642100c67203431551b5408b9497c1d1ab0e02a5fdf834', 0, NULL);
INSERT INTO public.rheo_migrations VALUES (1, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (2, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (3, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (4, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (5, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (6, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (7, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (8, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (9, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (-10, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (10, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (-11, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (11, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (-12, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (12, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (-13, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (13, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (-14, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (14, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (-15, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (15, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (-16, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_migrations VALUES (16, '2026-12-26 19:55:48.699708+00');
INSERT INTO public.rheo_partitions VALUES (1996056408, 1, 0, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1996056408, 2, 2, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1996056408, 0, 2, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1559710232, 0, 0, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1559710232, 1, 1, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1168422311, 0, 91, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1888460636, 0, 12, 4, 1888460636);
INSERT INTO public.rheo_pending OVERRIDING SYSTEM VALUE VALUES (1, 1888460636, '2026-03-14 09:30:13.123456+00', 0, 'o-13', 'zoë-13', 'order.placed', '{"tenant": "a"}', '[13]', false);
INSERT INTO public.rheo_rejected VALUES (1570358319, 4, '2026-12-26 19:55:49.275422+00', 0, 1, 'no stock');
INSERT INTO public.rheo_rejected VALUES (1570358319, 2, '2026-12-26 19:55:49.27915+00', 0, 1, 'no stock');
INSERT INTO public.rheo_scheduled VALUES (1559710232, '2026-03-15 00:00:00+00', '2026-03-15 00:00:00+00', 1, 1, '01a2b3ec-7987-70d5-9a83-7c05fa2cfa2a', 'report', 'report/2026-03-15T00:00:00Z', '', '', NULL, '2');
INSERT INTO public.rheo_scheduled VALUES (1559710232, '2035-12-26 19:00:00+00', NULL, 0, 1, '01a2b3ec-7987-70d6-8e3d-6389d921087b', 'reminder', 'r-3', 'bob', '', NULL, '3');
INSERT INTO public.rheo_scheduled VALUES (1559710232, '2035-12-26 19:00:01+00', NULL, 0, 1, '01a2b3ec-7987-70d7-9084-1e4dd28d5ef4', 'reminder', 'r-4', 'carol', '', NULL, '4');
INSERT INTO public.rheo_scheduled VALUES (1559710232, '2026-03-14 09:30:00.123456+00', NULL, 0, 18, '01a2b3ec-7987-70d4-be11-730d0ed5715a', 'reminder', 'r-1', 'zoë', 'cart.left', '{"tenant": "a"}', '[1]');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1996056408, 'visits', 3, '2026-12-26 19:55:48.914168+00', '{"partitions": 3}');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1559710232, 'reminders', 2, '2026-12-26 19:55:48.976932+00', '{"partitions": 2}');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1168422311, 'mails', 1, '2026-12-26 19:55:49.090128+00', '{"partitions": 1}');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1888460636, 'orders', 1, '2026-12-26 19:55:49.239975+00', '{"index_keys": true, "max_events": 1000, "partitions": 1}');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 1, 1, 4383271382122431644, 1829850949112624, 1829850949112624, 1829850949112624, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 2, 2, 4383274680657316277, 1829850949113166, 1829850949113166, 1829850949113166, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 3, 3, 4383273581145688066, 1829850949113440, 1829850949113440, 1829850949113440, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 4, 4, 4383268083587547011, 1829850949113645, 1829850949113645, 1829850949113645, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 5, 5, 4383266984075918800, 1829850949113926, 1829850949113926, 1829850949113926, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 6, 6, 4383270282610803433, 1829850949114170, 1829850949114170, 1829850949114170, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 7, 7, 4383269183099175222, 1829850949114364, 1829850949114364, 1829850949114364, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 8, 8, 4383281277727085543, 1829850949114555, 1829850949114555, 1829850949114555, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 9, 9, 4383280178215457332, 1829850949114835, 1829850949114835, 1829850949114835, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 10, 10, 7502360181497983044, 1829850949118017, 1829850949118017, 1829850949118017, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 11, 11, 7502361281009611255, 1829850949118751, 1829850949118751, 1829850949118751, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 12, 12, 7502362380521239466, 1829850949118907, 1829850949118907, 1829850949118907, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 13, 13, 7502363480032867677, 1829850949119043, 1829850949119043, 1829850949119043, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 14, 14, 7502355783451470200, 1829850949119196, 1829850949119196, 1829850949119196, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 15, 15, 7502356882963098411, 1829850949119328, 1829850949119328, 1829850949119328, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 16, 16, 7502357982474726622, 1829850949119447, 1829850949119447, 1829850949119447, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 17, 17, 7502359081986354833, 1829850949119564, 1829850949119564, 1829850949119564, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 18, 18, 7502351385404957356, 1829850949119679, 1829850949119679, 1829850949119679, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 19, 19, 7502352484916585567, 1829850949119804, 1829850949119804, 1829850949119804, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 20, 20, 7505159538102840575, 1829850949119919, 1829850949119919, 1829850949119919, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 21, 21, 7505158438591212364, 1829850949120037, 1829850949120037, 1829850949120037, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 22, 22, 7505161737126096997, 1829850949120152, 1829850949120152, 1829850949120152, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 23, 23, 7505160637614468786, 1829850949120269, 1829850949120269, 1829850949120269, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 24, 24, 7505155140056327731, 1829850949120460, 1829850949120460, 1829850949120460, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 25, 25, 7505154040544699520, 1829850949120575, 1829850949120575, 1829850949120575, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 26, 26, 7505157339079584153, 1829850949120690, 1829850949120690, 1829850949120690, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 27, 27, 7505156239567955942, 1829850949120806, 1829850949120806, 1829850949120806, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 28, 28, 7505168334195866263, 1829850949120921, 1829850949120921, 1829850949120921, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 29, 29, 7505167234684238052, 1829850949121050, 1829850949121050, 1829850949121050, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 30, 30, 7504308516102794486, 1829850949121195, 1829850949121195, 1829850949121195, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 31, 31, 7504309615614422697, 1829850949121322, 1829850949121322, 1829850949121322, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 32, 32, 7504306317079538064, 1829850949121975, 1829850949121975, 1829850949121975, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 33, 33, 7504307416591166275, 1829850949123313, 1829850949123313, 1829850949123313, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 34, 34, 7504312914149307330, 1829850949123958, 1829850949123958, 1829850949123958, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 35, 35, 7504314013660935541, 1829850949124305, 1829850949124305, 1829850949124305, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 36, 36, 7504310715126050908, 1829850949125420, 1829850949125420, 1829850949125420, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 37, 37, 7504311814637679119, 1829850949130257, 1829850949130257, 1829850949130257, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 38, 38, 7504317312195820174, 1829850949131006, 1829850949131006, 1829850949131006, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 39, 39, 7504318411707448385, 1829850949131765, 1829850949131765, 1829850949131765, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 40, 40, 7499525640521022761, 1829850949132047, 1829850949132047, 1829850949132047, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 41, 41, 7499524541009394550, 1829850949132266, 1829850949132266, 1829850949132266, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 42, 42, 7499523441497766339, 1829850949132537, 1829850949132537, 1829850949132537, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 43, 43, 7499522341986138128, 1829850949132791, 1829850949132791, 1829850949132791, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 44, 44, 7499530038567535605, 1829850949132982, 1829850949132982, 1829850949132982, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 45, 45, 7499528939055907394, 1829850949133209, 1829850949133209, 1829850949133209, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 46, 46, 7499527839544279183, 1829850949133480, 1829850949133480, 1829850949133480, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 47, 47, 7499526740032650972, 1829850949133624, 1829850949133624, 1829850949133624, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 48, 48, 7499534436614048449, 1829850949133812, 1829850949133812, 1829850949133812, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 49, 49, 7499533337102420238, 1829850949133960, 1829850949133960, 1829850949133960, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 50, 50, 7498533881032565664, 1829850949134205, 1829850949134205, 1829850949134205, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 51, 51, 7498534980544193875, 1829850949134345, 1829850949134345, 1829850949134345, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 52, 52, 7498536080055822086, 1829850949134500, 1829850949134500, 1829850949134500, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 53, 53, 7498537179567450297, 1829850949134680, 1829850949134680, 1829850949134680, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 54, 54, 7498538279079078508, 1829850949134938, 1829850949134938, 1829850949134938, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 55, 55, 7498539378590706719, 1829850949135142, 1829850949135142, 1829850949135142, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 56, 56, 7498540478102334930, 1829850949135339, 1829850949135339, 1829850949135339, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 57, 57, 7498541577613963141, 1829850949136306, 1829850949136306, 1829850949136306, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 58, 58, 7498542677125591352, 1829850949137034, 1829850949137034, 1829850949137034, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 59, 59, 7498543776637219563, 1829850949137359, 1829850949137359, 1829850949137359, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 60, 60, 7501368422009525947, 1829850949137508, 1829850949137508, 1829850949137508, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 61, 61, 7501367322497897736, 1829850949137688, 1829850949137688, 1829850949137688, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 62, 62, 7501370621032782369, 1829850949138056, 1829850949138056, 1829850949138056, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 63, 63, 7501369521521154158, 1829850949138380, 1829850949138380, 1829850949138380, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 64, 64, 7501372820056038791, 1829850949145020, 1829850949145020, 1829850949145020, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 65, 65, 7501371720544410580, 1829850949145505, 1829850949145505, 1829850949145505, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 66, 66, 7501375019079295213, 1829850949145681, 1829850949145681, 1829850949145681, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 67, 67, 7501373919567667002, 1829850949146008, 1829850949146008, 1829850949146008, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 68, 68, 7501359625916500259, 1829850949146344, 1829850949146344, 1829850949146344, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 69, 69, 7501358526404872048, 1829850949146641, 1829850949146641, 1829850949146641, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (7026776572443410888, 1684195755, 70, 70, 7500376662521068850, 1829850949146970, 1829850949146970, 1829850949146970, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 1, 1, 4383271382122431644, 0, 1829850949155640, 1829850949155640, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 2, 2, 4383274680657316277, 0, 1829850949156309, 1829850949156309, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 3, 3, 4383273581145688066, 0, 1829850949156696, 1829850949156696, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 4, 4, 4383268083587547011, 0, 1829850949157494, 1829850949157494, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 5, 5, 4383266984075918800, 0, 1829850949157986, 1829850949157986, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 6, 6, 4383270282610803433, 0, 1829850949158535, 1829850949158535, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 7, 7, 4383269183099175222, 0, 1829850949158858, 1829850949158858, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 8, 8, 4383281277727085543, 0, 1829850949160080, 1829850949160080, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 9, 9, 4383280178215457332, 0, 1829850949161402, 1829850949161402, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 10, 10, 7502360181497983044, 0, 1829850949161706, 1829850949161706, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 11, 11, 7502361281009611255, 0, 1829850949162012, 1829850949162012, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 12, 12, 7502362380521239466, 0, 1829850949162405, 1829850949162405, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 13, 13, 7502363480032867677, 0, 1829850949162634, 1829850949162634, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 14, 14, 7502355783451470200, 0, 1829850949162926, 1829850949162926, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 15, 15, 7502356882963098411, 0, 1829850949163221, 1829850949163221, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 16, 16, 7502357982474726622, 0, 1829850949163479, 1829850949163479, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 17, 17, 7502359081986354833, 0, 1829850949163966, 1829850949163966, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 18, 18, 7502351385404957356, 0, 1829850949164123, 1829850949164123, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 19, 19, 7502352484916585567, 0, 1829850949165519, 1829850949165519, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 20, 20, 7505159538102840575, 0, 1829850949166652, 1829850949166652, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 21, 21, 7505158438591212364, 0, 1829850949167015, 1829850949167015, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 22, 22, 7505161737126096997, 0, 1829850949167446, 1829850949167446, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 23, 23, 7505160637614468786, 0, 1829850949167591, 1829850949167591, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 24, 24, 7505155140056327731, 0, 1829850949167780, 1829850949167780, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 25, 25, 7505154040544699520, 0, 1829850949167982, 1829850949167982, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 26, 26, 7505157339079584153, 0, 1829850949168186, 1829850949168186, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 27, 27, 7505156239567955942, 0, 1829850949168326, 1829850949168326, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 28, 28, 7505168334195866263, 0, 1829850949168647, 1829850949168647, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 29, 29, 7505167234684238052, 0, 1829850949168794, 1829850949168794, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 30, 30, 7504308516102794486, 0, 1829850949169066, 1829850949169066, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 31, 31, 7504309615614422697, 0, 1829850949169345, 1829850949169345, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 32, 32, 7504306317079538064, 0, 1829850949169542, 1829850949169542, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 33, 33, 7504307416591166275, 0, 1829850949169727, 1829850949169727, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 34, 34, 7504312914149307330, 0, 1829850949169930, 1829850949169930, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 35, 35, 7504314013660935541, 0, 1829850949171396, 1829850949171396, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 36, 36, 7504310715126050908, 0, 1829850949171640, 1829850949171640, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 37, 37, 7504311814637679119, 0, 1829850949172065, 1829850949172065, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 38, 38, 7504317312195820174, 0, 1829850949172264, 1829850949172264, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 39, 39, 7504318411707448385, 0, 1829850949172525, 1829850949172525, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 40, 40, 7499525640521022761, 0, 1829850949172863, 1829850949172863, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 41, 41, 7499524541009394550, 0, 1829850949173158, 1829850949173158, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 42, 42, 7499523441497766339, 0, 1829850949173587, 1829850949173587, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 43, 43, 7499522341986138128, 0, 1829850949173838, 1829850949173838, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 44, 44, 7499530038567535605, 0, 1829850949174388, 1829850949174388, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 45, 45, 7499528939055907394, 0, 1829850949174749, 1829850949174749, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 46, 46, 7499527839544279183, 0, 1829850949176337, 1829850949176337, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 47, 47, 7499526740032650972, 0, 1829850949176927, 1829850949176927, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 48, 48, 7499534436614048449, 0, 1829850949177207, 1829850949177207, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 49, 49, 7499533337102420238, 0, 1829850949177491, 1829850949177491, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 50, 50, 7498533881032565664, 0, 1829850949177785, 1829850949177785, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 51, 51, 7498534980544193875, 0, 1829850949178093, 1829850949178093, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 52, 52, 7498536080055822086, 0, 1829850949178532, 1829850949178532, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 53, 53, 7498537179567450297, 0, 1829850949178790, 1829850949178790, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 54, 54, 7498538279079078508, 0, 1829850949178994, 1829850949178994, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 55, 55, 7498539378590706719, 0, 1829850949179505, 1829850949179505, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 56, 56, 7498540478102334930, 0, 1829850949180161, 1829850949180161, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 57, 57, 7498541577613963141, 0, 1829850949180415, 1829850949180415, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 58, 58, 7498542677125591352, 0, 1829850949180950, 1829850949180950, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 59, 59, 7498543776637219563, 0, 1829850949181797, 1829850949181797, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 60, 60, 7501368422009525947, 0, 1829850949182698, 1829850949182698, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 61, 61, 7501367322497897736, 0, 1829850949183113, 1829850949183113, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 62, 62, 7501370621032782369, 0, 1829850949185827, 1829850949185827, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 63, 63, 7501369521521154158, 0, 1829850949186549, 1829850949186549, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 64, 64, 7501372820056038791, 0, 1829850949187818, 1829850949187818, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 65, 65, 7501371720544410580, 0, 1829850949188290, 1829850949188290, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 66, 66, 7501375019079295213, 0, 1829850949188819, 1829850949188819, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 67, 67, 7501373919567667002, 0, 1829850949189893, 1829850949189893, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 68, 68, 7501359625916500259, 0, 1829850949190536, 1829850949190536, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 69, 69, 7501358526404872048, 0, 1829850949190858, 1829850949190858, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 70, 70, 7500376662521068850, 0, 1829850949191653, 1829850949191653, 0, 1, 'mailbox full');
INSERT INTO public.rheo_waiting VALUES (3333947535664906259, 1402284302, 71, 90, 4383271382122431644, 0, 0, 0, 0, 0, '');
SELECT pg_catalog.setval('public.rheo_groups_id_seq', 1, false);
SELECT pg_catalog.setval('public.rheo_pending_serial_seq', 1, true);
SELECT pg_catalog.setval('public.rheo_streams_id_seq', 1, false);
ALTER TABLE ONLY public.rheo_acked
    ADD CONSTRAINT rheo_acked_pkey PRIMARY KEY (group_id, partition, sequence, claim);
ALTER TABLE ONLY public.rheo_events
    ADD CONSTRAINT rheo_events_pkey PRIMARY KEY (stream_id, partition, sequence);
ALTER TABLE ONLY public.rheo_groups
    ADD CONSTRAINT rheo_groups_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.rheo_groups
    ADD CONSTRAINT rheo_groups_stream_id_name_key UNIQUE (stream_id, name);
ALTER TABLE ONLY public.rheo_kept
    ADD CONSTRAINT rheo_kept_pkey PRIMARY KEY (stream_id, partition, sequence);
ALTER TABLE ONLY public.rheo_ledgers
    ADD CONSTRAINT rheo_ledgers_pkey PRIMARY KEY (group_id, partition);
ALTER TABLE ONLY public.rheo_migrations
    ADD CONSTRAINT rheo_migrations_pkey PRIMARY KEY (version);
ALTER TABLE ONLY public.rheo_moved
    ADD CONSTRAINT rheo_moved_pkey PRIMARY KEY (stream_id, candidate);
ALTER TABLE ONLY public.rheo_partitions
    ADD CONSTRAINT rheo_partitions_pkey PRIMARY KEY (stream_id, partition);
ALTER TABLE ONLY public.rheo_pending
    ADD CONSTRAINT rheo_pending_pkey PRIMARY KEY (stream_id, serial);
ALTER TABLE ONLY public.rheo_rejected
    ADD CONSTRAINT rheo_rejected_pkey PRIMARY KEY (group_id, partition, sequence);
ALTER TABLE ONLY public.rheo_scheduled
    ADD CONSTRAINT rheo_scheduled_pkey PRIMARY KEY (stream_id, key, name);
ALTER TABLE ONLY public.rheo_streams
    ADD CONSTRAINT rheo_streams_name_key UNIQUE (name);
ALTER TABLE ONLY public.rheo_streams
    ADD CONSTRAINT rheo_streams_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.rheo_waiting
    ADD CONSTRAINT rheo_waiting_pkey PRIMARY KEY (set_id, last);
CREATE UNIQUE INDEX rheo_events_id ON public.rheo_events USING btree (stream_id, partition, id);
CREATE INDEX rheo_events_key ON public.rheo_events USING btree (indexed_stream, key, partition, sequence) WHERE (indexed_stream IS NOT NULL);
CREATE INDEX rheo_pending_id ON public.rheo_pending USING btree (stream_id, partition, id) WHERE (NOT new_id);
CREATE INDEX rheo_scheduled_due ON public.rheo_scheduled USING btree (stream_id, due, version) WHERE (due > '-infinity'::timestamp with time zone);
CREATE INDEX rheo_waiting_heads ON public.rheo_waiting USING btree (set_id, turn, last) WHERE (turn > 0);
CREATE INDEX rheo_waiting_lanes ON public.rheo_waiting USING btree (set_id, lane, rank, last) WHERE (rank >= 0);
CREATE CONSTRAINT TRIGGER rheo_check_acked AFTER INSERT ON public.rheo_acked DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.rheo_check_acked();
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
REVOKE ALL ON FUNCTION public.rheo_append(stream text, type text, key text, payload jsonb, id text, metadata jsonb, at timestamp with time zone, name text) FROM PUBLIC;
