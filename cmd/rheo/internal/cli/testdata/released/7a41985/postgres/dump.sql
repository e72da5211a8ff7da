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
CREATE FUNCTION public.rheo_ack_events(of_stream text, of_group text, events jsonb) RETURNS json
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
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
CREATE FUNCTION public.rheo_check_acked() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(TG_RELID::integer, NEW.group_id::integer);
    IF EXISTS (SELECT FROM "rheo_ledgers" l WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition AND l.taken = NEW.taken) THEN
        RETURN NULL; -- this is the usual case, so PostgreSQL seldom has to plan and run what follows
    END IF;
    IF NOT EXISTS (
        SELECT FROM "rheo_ledgers" l
        CROSS JOIN LATERAL "rheo_ledger_runs"(nullif(l.ledger, '')) r
        WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition
          AND NEW.sequence BETWEEN r.from_sequence AND r.to_sequence AND r.claim = lpad(to_hex(NEW.claim), 16, '0')
    ) THEN
        RAISE EXCEPTION 'the lease of event % in partition % was lost before the commit', NEW.sequence, NEW.partition
        USING ERRCODE = 'serialization_failure', HINT = 'Return the error from the handler. The event is delivered again.';
    END IF;
    RETURN NULL;
END $$;
CREATE FUNCTION public.rheo_find_conflict(of_stream bigint, partitions integer[], ids text[], keys text[], types text[], payloads text[]) RETURNS TABLE(in_partition integer, with_id text)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    AS $$
BEGIN
    RETURN QUERY
    SELECT i.partition, i.id
    FROM unnest(partitions, ids, keys, types, payloads) AS i(partition, id, key, type, payload)
    CROSS JOIN LATERAL (
        SELECT e.key, e.type, e.payload FROM "rheo_events" e
        WHERE e.stream_id = of_stream AND e.partition = i.partition AND e.id = i.id AND e.payload IS NOT NULL
        UNION ALL
        SELECT w.key, w.type, w.payload FROM "rheo_pending" w
        WHERE w.stream_id = of_stream AND w.partition = i.partition AND w.id = i.id
    ) e
    WHERE e.key <> i.key OR e.type <> i.type OR e.payload <> i.payload::jsonb
    LIMIT 1;
END $$;
CREATE FUNCTION public.rheo_instant(micros bigint) RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE STRICT
    AS $$
    SELECT timestamptz 'epoch' + (micros / 1000000) * interval '1 second' + (micros % 1000000) * interval '1 microsecond'
$$;
CREATE FUNCTION public.rheo_ledger_runs(ledger bytea) RETURNS TABLE(from_sequence bigint, to_sequence bigint, state text, attempt integer, at_micros bigint, claim text, consumer text, reason text)
    LANGUAGE plpgsql IMMUTABLE STRICT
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
CREATE FUNCTION public.rheo_sequence_pending(of_stream bigint) RETURNS TABLE(dropped_partition integer, dropped_id text, dropped_type text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    AS $$
DECLARE
    at      integer;
    last    bigint;
    indexed bigint;
    batch   bigint[];
    added   bigint;
BEGIN
    FOR at IN SELECT DISTINCT w.partition FROM "rheo_pending" w WHERE w.stream_id = of_stream ORDER BY 1 LOOP
        SELECT p.high, p.indexed_stream INTO last, indexed FROM "rheo_partitions" p WHERE p.stream_id = of_stream AND p.partition = at FOR UPDATE;
        CONTINUE WHEN NOT FOUND; -- the stream was deleted
        batch := ARRAY(SELECT w.serial FROM "rheo_pending" w WHERE w.stream_id = of_stream AND w.partition = at ORDER BY w.serial LIMIT 1000);
        WITH firsts AS (
            SELECT DISTINCT ON (w.id) w.* FROM "rheo_pending" w
            WHERE w.stream_id = of_stream AND w.partition = at AND w.serial = ANY (batch)
            ORDER BY w.id, w.serial
        )
        INSERT INTO "rheo_events" (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
        SELECT f.stream_id, last + row_number() OVER (ORDER BY f.serial), f.ts, f.partition, f.id, f.key, f.type, f.metadata, f.payload, indexed
        FROM firsts f
        WHERE NOT EXISTS (SELECT FROM "rheo_events" e WHERE e.stream_id = of_stream AND e.partition = at AND e.id = f.id);
        GET DIAGNOSTICS added = ROW_COUNT;
        UPDATE "rheo_partitions" p SET high = last + added WHERE p.stream_id = of_stream AND p.partition = at;
        IF added < cardinality(batch) THEN
            RETURN QUERY
            SELECT w.partition, w.id, w.type
            FROM "rheo_pending" w
            JOIN "rheo_events" e ON e.stream_id = of_stream AND e.partition = at AND e.id = w.id AND e.payload IS NOT NULL
            WHERE w.stream_id = of_stream AND w.partition = at AND w.serial = ANY (batch)
              AND (e.key <> w.key OR e.type <> w.type OR e.payload <> w.payload);
        END IF;
        DELETE FROM "rheo_pending" w WHERE w.stream_id = of_stream AND w.partition = at AND w.serial = ANY (batch);
    END LOOP;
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
CREATE FUNCTION public.rheo_zigzag(value bigint) RETURNS bigint
    LANGUAGE sql IMMUTABLE STRICT
    AS $$
    SELECT ((value >> 1) & 9223372036854775807) # -(value & 1)
$$;
SET default_tablespace = '';
SET default_table_access_method = heap;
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
    taken bigint DEFAULT 0 NOT NULL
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
CREATE VIEW public.rheo_lag AS
 SELECT s.name AS stream,
    g.name AS "group",
    l.partition,
    f.frontier,
    p.high AS last,
    GREATEST((p.high - f.frontier), (0)::bigint) AS lag,
    ((GREATEST((p.high - GREATEST(l.cursor, (p.first - 1))), (0)::bigint) + r.in_flight) + r.retrying) AS unfinished,
    r.in_flight,
    r.retrying,
    e.ts AS oldest_unfinished
   FROM ((((((public.rheo_ledgers l
     JOIN public.rheo_groups g ON ((g.id = l.group_id)))
     JOIN public.rheo_streams s ON ((s.id = g.stream_id)))
     JOIN public.rheo_partitions p ON (((p.stream_id = g.stream_id) AND (p.partition = l.partition))))
     CROSS JOIN LATERAL ( SELECT
                CASE
                    WHEN (l.frontier = l.cursor) THEN GREATEST(l.frontier, (p.first - 1))
                    ELSE l.frontier
                END AS frontier) f)
     LEFT JOIN public.rheo_events e ON (((e.stream_id = g.stream_id) AND (e.partition = l.partition) AND (e.sequence = (f.frontier + 1)))))
     CROSS JOIN LATERAL ( SELECT (COALESCE(sum(ranges.events) FILTER (WHERE ranges.in_flight), (0)::numeric))::bigint AS in_flight,
            (COALESCE(sum(ranges.events) FILTER (WHERE (NOT ranges.in_flight)), (0)::numeric))::bigint AS retrying
           FROM ( SELECT ((d.to_sequence - d.from_sequence) + 1) AS events,
                    ((d.state = 'leased'::text) AND (public.rheo_instant(d.at_micros) > clock_timestamp())) AS in_flight
                   FROM public.rheo_ledger_runs(NULLIF(l.ledger, '\x'::bytea)) d(from_sequence, to_sequence, state, attempt, at_micros, claim, consumer, reason)) ranges) r);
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
   FROM (((public.rheo_ledgers l
     JOIN public.rheo_groups g ON ((g.id = l.group_id)))
     JOIN public.rheo_streams s ON ((s.id = g.stream_id)))
     CROSS JOIN LATERAL public.rheo_ledger_runs(NULLIF(l.ledger, '\x'::bytea)) r(from_sequence, to_sequence, state, attempt, at_micros, claim, consumer, reason));
CREATE TABLE public.rheo_migrations (
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE public.rheo_pending (
    serial bigint NOT NULL,
    stream_id bigint NOT NULL,
    ts timestamp with time zone NOT NULL,
    partition integer NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    metadata jsonb,
    payload jsonb NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='500', autovacuum_vacuum_cost_delay='0');
ALTER TABLE public.rheo_pending ALTER COLUMN serial ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.rheo_pending_serial_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
ALTER TABLE public.rheo_streams ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.rheo_streams_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.rheo_acked VALUES (2, 7, 7746173292337089903, 0, 0);
INSERT INTO public.rheo_events VALUES (1, 1, '2026-12-25 20:32:08.191338+00', 2, 'v-1', 'alice', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1, 1, '2026-12-25 20:32:08.21386+00', 0, 'v-3', 'bob', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1, 2, '2026-12-25 20:32:08.213854+00', 2, 'v-2', 'alice', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (1, 2, '2026-12-25 20:32:08.231403+00', 0, 'v-4', 'bob', '', NULL, 'null', NULL);
INSERT INTO public.rheo_events VALUES (2, 4, '2026-03-14 09:30:04.123456+00', 0, 'o-4', 'zoë-4', 'order.placed', '{"tenant": "a"}', '[4]', 2);
INSERT INTO public.rheo_events VALUES (2, 5, '2026-03-14 09:30:05.123456+00', 0, 'o-5', 'zoë-5', 'order.placed', '{"tenant": "a"}', '[5]', 2);
INSERT INTO public.rheo_events VALUES (2, 6, '2026-03-14 09:30:06.123456+00', 0, 'o-6', 'zoë-6', 'order.placed', '{"tenant": "a"}', '[6]', 2);
INSERT INTO public.rheo_events VALUES (2, 7, '2026-03-14 09:30:07.123456+00', 0, 'o-7', 'zoë-7', 'order.placed', '{"tenant": "a"}', '[7]', 2);
INSERT INTO public.rheo_events VALUES (2, 8, '2026-03-14 09:30:08.123456+00', 0, 'o-8', 'zoë-8', 'order.placed', '{"tenant": "a"}', '[8]', 2);
INSERT INTO public.rheo_events VALUES (2, 10, '2026-03-14 09:30:10.123456+00', 0, 'o-10', 'zoë-10', 'order.placed', '{"tenant": "a"}', '[10]', 2);
INSERT INTO public.rheo_events VALUES (2, 11, '2026-03-14 09:30:11.123456+00', 0, 'o-11', 'zoë-11', 'order.placed', '{"tenant": "a"}', '[11]', 2);
INSERT INTO public.rheo_events VALUES (2, 12, '2026-03-14 09:30:12.123456+00', 0, 'o-12', 'zoë-12', 'order.placed', '{"tenant": "a"}', '[12]', 2);
INSERT INTO public.rheo_events VALUES (2, 9, '2026-03-14 09:30:09.123456+00', 0, 'o-9', '', 'order.placed', NULL, NULL, 2);
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (1, 1, 'count', '2026-12-25 20:32:08.188732+00', '{"start": "", "ordering": "key", "max_attempts": 25, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2026-12-25 20:32:08.188732+00');
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (2, 2, 'billing', '2026-12-25 20:32:08.235754+00', '{"start": "", "ordering": "none", "max_attempts": 7, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2026-12-25 20:32:08.235754+00');
INSERT INTO public.rheo_groups OVERRIDING SYSTEM VALUE VALUES (3, 2, 'shipping', '2026-12-25 20:32:08.249241+00', '{"start": "end", "filter": {"types": ["order.placed"]}, "paused": "stocktaking", "ordering": "partition", "max_attempts": 25, "paused_until": 9223372036854775807, "max_retry_delay": 3600000000000, "min_retry_delay": 1000000000}', '2026-12-25 20:32:08.249241+00');
INSERT INTO public.rheo_kept VALUES (2, 2, '2026-03-14 09:30:02.123456+00', 0, 'o-2', 'zoë-2', 'order.placed', '{"tenant": "a"}', '[2]');
INSERT INTO public.rheo_ledgers VALUES (1, 0, 0, 0, 9223372036854775807, -9223372036854775808, 1, '\x', 0);
INSERT INTO public.rheo_ledgers VALUES (1, 3435601429080880935, 2, 0, 0, -9223372036854775808, 2, '\x010202280104627573798cfbdabdb88ac00610346851e6', 0);
INSERT INTO public.rheo_ledgers VALUES (1, 8765273367529776093, 1, 1, 9223372036854775807, -9223372036854775808, 0, '\x01010073a987d6', 0);
INSERT INTO public.rheo_ledgers VALUES (3, 0, 12, 12, 9223372036854775807, -9223372036854775808, 0, '\x', 0);
INSERT INTO public.rheo_ledgers VALUES (2, 3781513306783417913, 8, 4, 1798230728283612, -9223372036854775808, 0, '\x0108032a0301086e6f2073746f636bf0a3e0bdb88ac0062500006fcd5e8291ef7f6bfae7dfbdb88ac00602036f6c64210046182a215ebb5978c1909bc1d1ab0e02f1f42c9a', 0);
INSERT INTO public.rheo_migrations VALUES (1, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_migrations VALUES (2, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_migrations VALUES (3, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_migrations VALUES (4, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_migrations VALUES (5, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_migrations VALUES (6, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_migrations VALUES (7, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_migrations VALUES (8, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_migrations VALUES (9, '2026-12-25 20:32:08.066633+00');
INSERT INTO public.rheo_partitions VALUES (1, 1, 0, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1, 2, 2, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (1, 0, 2, 1, NULL);
INSERT INTO public.rheo_partitions VALUES (2, 0, 12, 4, 2);
INSERT INTO public.rheo_pending OVERRIDING SYSTEM VALUE VALUES (1, 2, '2026-03-14 09:30:13.123456+00', 0, 'o-13', 'zoë-13', 'order.placed', '{"tenant": "a"}', '[13]');
INSERT INTO public.rheo_rejected VALUES (2, 4, '2026-12-25 20:32:08.255265+00', 0, 1, 'no stock');
INSERT INTO public.rheo_rejected VALUES (2, 2, '2026-12-25 20:32:08.25729+00', 0, 1, 'no stock');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (1, 'visits', 3, '2026-12-25 20:32:08.175693+00', '{"partitions": 3}');
INSERT INTO public.rheo_streams OVERRIDING SYSTEM VALUE VALUES (2, 'orders', 1, '2026-12-25 20:32:08.233647+00', '{"index_keys": true, "max_events": 1000, "partitions": 1}');
SELECT pg_catalog.setval('public.rheo_groups_id_seq', 3, true);
SELECT pg_catalog.setval('public.rheo_pending_serial_seq', 1, true);
SELECT pg_catalog.setval('public.rheo_streams_id_seq', 2, true);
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
ALTER TABLE ONLY public.rheo_partitions
    ADD CONSTRAINT rheo_partitions_pkey PRIMARY KEY (stream_id, partition);
ALTER TABLE ONLY public.rheo_rejected
    ADD CONSTRAINT rheo_rejected_pkey PRIMARY KEY (group_id, partition, sequence);
ALTER TABLE ONLY public.rheo_streams
    ADD CONSTRAINT rheo_streams_name_key UNIQUE (name);
ALTER TABLE ONLY public.rheo_streams
    ADD CONSTRAINT rheo_streams_pkey PRIMARY KEY (id);
CREATE UNIQUE INDEX rheo_events_id ON public.rheo_events USING btree (stream_id, partition, id);
CREATE INDEX rheo_events_key ON public.rheo_events USING btree (indexed_stream, key, partition, sequence) WHERE (indexed_stream IS NOT NULL);
CREATE INDEX rheo_pending_id ON public.rheo_pending USING btree (stream_id, partition, id);
CREATE INDEX rheo_pending_order ON public.rheo_pending USING btree (stream_id, partition, serial);
CREATE CONSTRAINT TRIGGER rheo_check_acked AFTER INSERT ON public.rheo_acked DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.rheo_check_acked();
ALTER TABLE ONLY public.rheo_groups
    ADD CONSTRAINT rheo_groups_stream_id_fkey FOREIGN KEY (stream_id) REFERENCES public.rheo_streams(id);
ALTER TABLE ONLY public.rheo_ledgers
    ADD CONSTRAINT rheo_ledgers_group_id_fkey FOREIGN KEY (group_id) REFERENCES public.rheo_groups(id);
ALTER TABLE ONLY public.rheo_partitions
    ADD CONSTRAINT rheo_partitions_stream_id_fkey FOREIGN KEY (stream_id) REFERENCES public.rheo_streams(id);
ALTER TABLE ONLY public.rheo_rejected
    ADD CONSTRAINT rheo_rejected_group_id_fkey FOREIGN KEY (group_id) REFERENCES public.rheo_groups(id);
