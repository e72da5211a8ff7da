-- Scheduled events wait in a table of their own.

CREATE TABLE {scheduled} (
    stream_id bigint      NOT NULL,
    due       timestamptz NOT NULL,
    ts        timestamptz, -- null if the event gets the time at which it is appended
    partition integer     NOT NULL,
    bytes     integer     NOT NULL, -- of the payload and the metadata, without compression
    version   text COLLATE "C" NOT NULL,
    name      text COLLATE "C" NOT NULL,
    id        text COLLATE "C" NOT NULL,
    key       text COLLATE "C" NOT NULL,
    type      text COLLATE "C" NOT NULL,
    metadata  jsonb,
    payload   jsonb NOT NULL,
    PRIMARY KEY (stream_id, key, name)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 500);

-- The condition is always true. It keeps a search by name from using this index, whatever the statistics say.
CREATE INDEX {=scheduled_due} ON {scheduled} (stream_id, due, version) WHERE due > '-infinity';

-- Each role may do with the new table what it may do with the partitions or the pending events.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid IN ($n${partitions}$n$::regclass, $n${pending}$n$::regclass)
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', given.privilege_type, $n${scheduled}$n$, given.role);
    END LOOP;
END $$;

-- schedule stores events, and replaces those with the same key and name. It locks them in the same order as unschedule.
CREATE FUNCTION {schedule}(of_stream bigint, events jsonb) RETURNS json LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO {scheduled} (stream_id, due, ts, partition, bytes, version, name, id, key, type, metadata, payload)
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

-- unschedule removes events by their key and name, and by their version unless that is empty. It returns their IDs.
CREATE FUNCTION {unschedule}(of_stream bigint, events jsonb) RETURNS json LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    given   record;
    removed text;
    ids     text[];
BEGIN
    FOR given IN SELECT * FROM jsonb_to_recordset(events) AS e(key text, name text, version text) ORDER BY e.key, e.name LOOP
        DELETE FROM {scheduled} w
        WHERE w.stream_id = of_stream AND w.key = given.key AND w.name = given.name AND given.version IN ('', w.version)
        RETURNING w.id INTO removed;
        IF FOUND THEN
            ids := ids || removed;
        END IF;
    END LOOP;
    RETURN coalesce(to_json(ids), 'null');
END $$;

-- find_ids returns the events with these partitions and IDs that are in the log, or pending. It searches as has_conflict does.
CREATE FUNCTION {find_ids}(of_stream bigint, events jsonb) RETURNS json LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (
        SELECT coalesce(json_agg(f), 'null')
        FROM jsonb_to_recordset(events) AS i(partition integer, id text)
        CROSS JOIN LATERAL (
            (SELECT e.partition, e.sequence, e.id, e.key, e.type, e.metadata, e.payload::text, (extract(epoch FROM e.ts) * 1000000)::bigint AS micros
             FROM {events} e WHERE e.stream_id = of_stream AND e.partition = i.partition AND e.id BETWEEN i.id AND i.id ORDER BY e.id LIMIT 1)
            UNION ALL
            (SELECT w.partition, -1, w.id, w.key, w.type, w.metadata, w.payload::text, (extract(epoch FROM w.ts) * 1000000)::bigint
             FROM {pending} w WHERE w.stream_id = of_stream AND w.partition = i.partition AND w.id BETWEEN i.id AND i.id AND NOT w.new_id
             ORDER BY w.id LIMIT 1)
            LIMIT 1
        ) f);
END $$;

-- next_due returns when the first scheduled event of the stream is due, or null.
CREATE FUNCTION {next_due}(of_stream bigint) RETURNS timestamptz LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (SELECT w.due FROM {scheduled} w WHERE w.stream_id = of_stream AND w.due > '-infinity' ORDER BY w.due LIMIT 1);
END $$;

CALL {set_search_path}($n${schedule}$n$, $n${unschedule}$n$, $n${find_ids}$n$, $n${next_due}$n$);

INSERT INTO {migrations} (version) VALUES (-11);
