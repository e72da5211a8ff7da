-- Pending events move to the log in bounded steps, at a cost that depends neither on statistics nor on old snapshots.

-- A table in a publication needs a primary key. An ID that Rheo has just made cannot be in conflict, so it needs no index.
ALTER TABLE {pending} ADD PRIMARY KEY (stream_id, serial), ADD COLUMN new_id boolean NOT NULL DEFAULT false;
DROP INDEX {pending_order}, {pending_id};
CREATE INDEX {=pending_id} ON {pending} (stream_id, partition, id) WHERE NOT new_id;

-- While an old snapshot is open, deleted rows stay in the table of pending events. The row of a stream says where a search can begin. It is
-- replaced and not updated, so that the index has the present row before all old ones. You can delete it at any time.
CREATE TABLE {moved} (
    stream_id bigint NOT NULL REFERENCES {streams} ON DELETE CASCADE,
    through   bigint NOT NULL, -- no event up to this serial is pending, and none will be
    candidate bigint NOT NULL, -- all serials up to here were given to transactions that are older than the writer
    writer    xid8   NOT NULL, -- the transaction that has written this row
    PRIMARY KEY (stream_id, candidate)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_cost_delay = 0);

-- Each role may do with the new table what it may do with the pending events.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a WHERE c.oid = $n${pending}$n$::regclass
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', given.privilege_type, $n${moved}$n$, given.role);
    END LOOP;
END $$;

-- has_pending reports whether committed events of the stream have no sequence yet.
CREATE FUNCTION {has_pending}(of_stream bigint) RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    PERFORM FROM {pending} w
    WHERE w.stream_id = of_stream
      AND w.serial > coalesce((SELECT m.through FROM {moved} m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1), 0)
    ORDER BY w.serial LIMIT 1;
    RETURN FOUND;
END $$;

-- has_conflict reports whether the partition has the ID with another content: in the log, or pending, or in the present transaction. Nobody
-- knows what the content of an erased event was. BETWEEN and ORDER BY leave only the index of IDs, even with old statistics.
CREATE FUNCTION {has_conflict}(of_stream bigint, in_partition integer, with_id text, with_key text, with_type text, with_payload jsonb)
RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN coalesce(
        (SELECT e.payload IS NOT NULL AND (e.key, e.type, e.payload) <> (with_key, with_type, with_payload) FROM {events} e
         WHERE e.stream_id = of_stream AND e.partition = in_partition AND e.id BETWEEN with_id AND with_id ORDER BY e.id LIMIT 1),
        (SELECT true FROM {pending} w
         WHERE w.stream_id = of_stream AND w.partition = in_partition AND w.id BETWEEN with_id AND with_id AND NOT w.new_id
           AND (w.key, w.type, w.payload) <> (with_key, with_type, with_payload) ORDER BY w.id LIMIT 1),
        false);
END $$;

-- raise_moved replaces the row of the stream, if no open transaction can have a serial up to its candidate. This relies on two things: who
-- inserts a pending event has a transaction ID before the event gets its serial, and the caller has none before it has read last_serial.
CREATE FUNCTION {raise_moved}(of_stream bigint, mark {moved}, last_serial bigint, events integer) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF mark.writer >= pg_snapshot_xmin(pg_current_snapshot()) AND mark.writer < pg_snapshot_xmax(pg_current_snapshot()) THEN
        -- An older transaction is open. It matters only if it has appended events. That is expensive to find out, so it is done seldom.
        IF random() * 200 > events THEN
            RETURN;
        END IF;
        PERFORM FROM pg_locks l GROUP BY l.virtualtransaction
        HAVING bool_or(l.relation = $n${pending}$n$::regclass AND l.mode = 'RowExclusiveLock')
           AND bool_or(l.mode = 'ExclusiveLock' AND age(l.transactionid) > age(xid(mark.writer)));
        IF FOUND THEN
            RETURN;
        END IF;
    END IF;
    PERFORM FROM {streams} s WHERE s.id = of_stream FOR KEY SHARE;
    IF FOUND THEN
        DELETE FROM {moved} m WHERE m.stream_id = of_stream AND m.candidate = mark.candidate;
        INSERT INTO {moved} (stream_id, through, candidate, writer)
        SELECT of_stream, least(coalesce(mark.candidate, 0), w.serial - 1), last_serial, pg_current_xact_id()
        FROM {pending} w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT 1;
    END IF;
END $$;

-- move_pending gives sequences to the oldest pending events of the stream. It needs a transaction of its own, at the level READ COMMITTED.
-- It drops events whose ID the partition has already, and returns those of them that have another content. If events are left, newest_serial
-- is that of the newest one. If waits is false and another transaction moves events of the stream, it returns null.
CREATE FUNCTION {move_pending}(
    of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json
) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    mark      {moved};
    locations tid[];
    touched   integer[];
    is_cut    boolean;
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
    SELECT * INTO mark FROM {moved} m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1;
    SELECT array_agg(w.ctid) FILTER (WHERE w.fits), array_agg(DISTINCT w.partition ORDER BY w.partition) FILTER (WHERE w.fits),
           coalesce(max(w.serial) FILTER (WHERE w.fits), 0), count(*) = max_events OR NOT bool_and(w.fits)
    INTO locations, touched, last_serial, is_cut
    FROM (
        SELECT w.*, sum(w.bytes) OVER (ORDER BY w.serial ROWS UNBOUNDED PRECEDING) - w.bytes < max_bytes AS fits
        FROM (
            SELECT w.ctid, w.partition, w.serial, pg_column_size(w.payload) + coalesce(pg_column_size(w.metadata), 0) AS bytes
            FROM {pending} w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT max_events
        ) w
    ) w;
    newest_serial := last_serial;
    IF locations IS NULL THEN
        RETURN;
    END IF;
    IF is_cut THEN
        SELECT w.serial INTO newest_serial FROM {pending} w WHERE w.stream_id = of_stream ORDER BY w.serial DESC LIMIT 1;
    END IF;
    IF last_serial >= coalesce(mark.candidate, 0) + 16 THEN
        PERFORM {raise_moved}(of_stream, mark, last_serial, cardinality(locations));
    END IF;
    -- An append locks the partitions in the same order. The next statement sees all that it has added.
    SELECT array_agg(p.high), max(p.indexed_stream) INTO highs, indexed
    FROM (SELECT * FROM {partitions} p WHERE p.stream_id = of_stream AND p.partition = ANY (touched) ORDER BY p.partition FOR UPDATE) p;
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
            FROM (SELECT DISTINCT ON (w.partition, w.id) w.* FROM {pending} w WHERE w.ctid = ANY (locations) ORDER BY w.partition, w.id, w.serial) f
            WHERE (SELECT e.id FROM {events} e
                   WHERE e.stream_id = of_stream AND e.partition = f.partition AND e.id BETWEEN f.id AND f.id ORDER BY e.id LIMIT 1) IS NULL
            RETURNING partition
        )
        SELECT i.partition, count(*) AS events FROM inserted i GROUP BY i.partition
    LOOP
        UPDATE {partitions} p SET high = p.high + added.events WHERE p.stream_id = of_stream AND p.partition = added.partition;
        missing := missing - added.events;
    END LOOP;
    IF missing > 0 THEN
        SELECT json_agg(json_build_object('partition', w.partition, 'id', w.id, 'type', w.type) ORDER BY w.serial) INTO dropped
        FROM {pending} w WHERE w.ctid = ANY (locations) AND {has_conflict}(of_stream, w.partition, w.id, w.key, w.type, w.payload);
    END IF;
    DELETE FROM {pending} w WHERE w.ctid = ANY (locations);
END $$;

-- Processes of older versions call the next two functions.
CREATE OR REPLACE FUNCTION {find_conflict}(of_stream bigint, partitions integer[], ids text[], keys text[], types text[], payloads text[])
RETURNS TABLE (in_partition integer, with_id text) LANGUAGE sql STABLE AS $$
    SELECT i.partition, i.id FROM unnest(partitions, ids, keys, types, payloads) AS i(partition, id, key, type, payload)
    WHERE {has_conflict}(of_stream, i.partition, i.id, i.key, i.type, i.payload::jsonb) LIMIT 1
$$;

CREATE OR REPLACE FUNCTION {sequence_pending}(of_stream bigint)
RETURNS TABLE (dropped_partition integer, dropped_id text, dropped_type text) LANGUAGE sql AS $$
    SELECT d.* FROM {move_pending}(of_stream, true, 500, 4194304) m, json_to_recordset(m.dropped) AS d(partition integer, id text, type text)
$$;

-- The progress of each group in each partition. If a group has not come to events that were removed, it will skip them. Pending events count
-- as unfinished, although they have no sequence yet.
CREATE OR REPLACE VIEW {lag} AS
SELECT s.name AS stream, g.name AS "group", l.partition, f.frontier, p.high AS last,
       greatest(p.high - f.frontier, 0) + coalesce(w.events, 0) AS lag,
       greatest(p.high - greatest(l.cursor, p.first - 1), 0) + r.in_flight + r.retrying + coalesce(w.events, 0) AS unfinished,
       r.in_flight, r.retrying, coalesce(e.ts, w.oldest) AS oldest_unfinished
FROM {ledgers} l
JOIN {groups} g ON g.id = l.group_id
JOIN {streams} s ON s.id = g.stream_id
JOIN {partitions} p ON p.stream_id = g.stream_id AND p.partition = l.partition
CROSS JOIN LATERAL (SELECT CASE WHEN l.frontier = l.cursor THEN greatest(l.frontier, p.first - 1) ELSE l.frontier END AS frontier) f
LEFT JOIN {events} e ON e.stream_id = g.stream_id AND e.partition = l.partition AND e.sequence = f.frontier + 1
LEFT JOIN (
    SELECT w.stream_id, w.partition, count(*) AS events, min(w.ts) AS oldest FROM {pending} w GROUP BY w.stream_id, w.partition
) w ON w.stream_id = g.stream_id AND w.partition = l.partition
CROSS JOIN LATERAL (
    SELECT coalesce(sum(events) FILTER (WHERE in_flight), 0)::bigint AS in_flight,
           coalesce(sum(events) FILTER (WHERE NOT in_flight), 0)::bigint AS retrying
    FROM (
        SELECT d.to_sequence - d.from_sequence + 1 AS events,
               d.state = 'leased' AND {instant}(d.at_micros) > clock_timestamp() AS in_flight
        FROM {ledger_runs}(nullif(l.ledger, '')) d
    ) ranges
) r;

-- set_search_path makes functions find Rheo's tables and each other, even if the caller has another search_path. A migration must call it for each
-- such function that it creates or replaces.
CREATE PROCEDURE {set_search_path}(VARIADIC functions regproc[]) LANGUAGE plpgsql AS $$
DECLARE
    found_one record;
BEGIN
    FOR found_one IN SELECT p.oid::regprocedure AS name, p.pronamespace::regnamespace AS home FROM pg_proc p WHERE p.oid = ANY (functions) LOOP
        EXECUTE format('ALTER FUNCTION %s SET search_path = %s, pg_temp', found_one.name, found_one.home);
    END LOOP;
END $$;

CALL {set_search_path}(
    $n${has_pending}$n$, $n${has_conflict}$n$, $n${move_pending}$n$, $n${find_conflict}$n$, $n${sequence_pending}$n$,
    $n${ack_events}$n$, $n${check_acked}$n$, $n${ledger_runs}$n$);

INSERT INTO {migrations} (version) VALUES (-10);
