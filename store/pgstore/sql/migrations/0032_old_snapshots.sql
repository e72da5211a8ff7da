-- These functions skip the row versions that an old snapshot retains. The files in sql/functions say what they do.

CREATE OR REPLACE FUNCTION {advance_partition}(of_stream bigint, in_partition integer, events bigint)
RETURNS TABLE (last bigint, indexed_stream bigint) LANGUAGE plpgsql ROWS 1 SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
    location tid;
BEGIN
    SELECT p.ctid, p.high, p.indexed_stream INTO location, last, indexed_stream FROM {partitions} p
    WHERE p.stream_id = of_stream AND p.partition BETWEEN in_partition AND in_partition ORDER BY p.partition DESC LIMIT 1
    FOR NO KEY UPDATE;
    IF FOUND THEN
        UPDATE {partitions} p SET high = p.high + events
        WHERE p.ctid = location AND p.stream_id + 0 = of_stream AND p.partition + 0 = in_partition;
        RETURN NEXT;
    END IF;
END $$;

CALL {set_search_path}($n${advance_partition}$n$);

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
                  WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials)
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
        WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials)
          AND {has_conflict}(of_stream, w.partition, w.id, w.key, w.type, w.payload);
    END IF;
    DELETE FROM {pending} w WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials);
END $$;

CALL {set_search_path}($n${move_events}$n$);

CREATE OR REPLACE FUNCTION {next_due_by}(of_stream bigint, deadline timestamptz) RETURNS timestamptz LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (
        SELECT w.due FROM {scheduled} w WHERE w.stream_id = of_stream AND w.due > '-infinity' AND w.due <= deadline ORDER BY w.due LIMIT 1);
END $$;

CALL {set_search_path}($n${next_due_by}$n$);

CREATE OR REPLACE FUNCTION {swap_limits}(
    of_group bigint, ids bigint[], versions bigint[], expiries bigint[], contents text[], replaced bigint[], OUT written bigint[]
) LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    given record;
BEGIN
    FOR given IN SELECT * FROM unnest(ids, versions, expiries, contents, replaced) AS r(id, version, expires, value, replaces) LOOP
        IF given.replaces <> 0 THEN
            UPDATE {limits} l SET version = given.version, expires = given.expires, value = given.value
            WHERE l.group_id + 0 = of_group AND l.id + 0 = given.id AND l.version = given.replaces AND l.ctid = (
                SELECT stored.ctid FROM {limits} stored
                WHERE stored.group_id = of_group AND stored.id BETWEEN given.id AND given.id ORDER BY stored.id DESC LIMIT 1);
            IF FOUND THEN
                written := written || given.id;
                CONTINUE;
            END IF;
            -- The swap is lost, unless the record has expired and been removed since the caller read it.
            PERFORM FROM {limits} l WHERE l.group_id = of_group AND l.id BETWEEN given.id AND given.id ORDER BY l.id DESC LIMIT 1;
            CONTINUE WHEN FOUND;
        END IF;
        INSERT INTO {limits} (group_id, id, version, expires, value) VALUES (of_group, given.id, given.version, given.expires, given.value)
        ON CONFLICT (group_id, id) DO NOTHING;
        IF FOUND THEN
            written := written || given.id;
        END IF;
    END LOOP;
END $$;

CALL {set_search_path}($n${swap_limits}$n$);

CREATE OR REPLACE FUNCTION {schedule}(of_stream bigint, events jsonb) RETURNS json LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
    given {scheduled};
BEGIN
    IF jsonb_array_length(events) = 1 AND current_setting('transaction_isolation') <> 'serializable' THEN
        given := jsonb_populate_record(given, events -> 0);
        UPDATE {scheduled} w
        SET due = given.due, ts = given.ts, partition = given.partition, version = given.version, id = given.id, type = given.type,
            metadata = given.metadata, payload = (given.payload #>> '{}')::jsonb,
            bytes = octet_length(given.payload #>> '{}') + coalesce(octet_length(given.metadata::text), 0)
        WHERE w.stream_id + 0 = of_stream AND (w.key = given.key AND w.name = given.name) IS TRUE AND w.ctid = (
            SELECT stored.ctid FROM {scheduled} stored
            WHERE stored.stream_id = of_stream AND stored.key = given.key AND stored.name BETWEEN given.name AND given.name
            ORDER BY stored.name DESC LIMIT 1);
        IF FOUND THEN
            RETURN 'null';
        END IF;
    END IF;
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

CALL {set_search_path}($n${schedule}$n$);

INSERT INTO {migrations} (version) VALUES (-32);
