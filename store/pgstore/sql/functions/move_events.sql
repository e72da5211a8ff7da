-- move_events moves the stream's oldest staged events into the log and assigns their sequences. It needs its own READ
-- COMMITTED transaction. If waits is false and another transaction is already moving the stream's events, it returns
-- nulls.
--
--     last_serial    the serial of the last event taken, or 0
--     newest_serial  the serial of the newest staged event, which is higher if events are left
--     dropped        the events dropped because their ID exists with different content (exact duplicates aren't listed)
--     types          each event's type
--
-- The steps are:
--
--  1. Take the stream's advisory lock, and read its low-water mark.
--  2. List the staged events above the mark, up to max_events and max_bytes. is_cut means that more may be left.
--  3. Delete a mark that was copied from another server, or try to raise ours once in 16 serials.
--  4. Lock the partitions, and insert the events whose IDs are new.
--  5. If some weren't new, list those that conflict. Then delete the staged rows.
--
-- docs/design/transactions.md explains the low-water mark, with an example. It requires that steps 1 and 2 neither write
-- nor lock a row, because that would assign a transaction ID. has_pending and sql/append_one.sql repeat the lookup of
-- the mark.
--
-- It finds rows again by ctid, which is fast even with bad statistics. ctids aren't unique in a partitioned table, so
-- it also compares the primary key, in ways that stop the planner from using that index. The serials are in a subquery,
-- which is hashed once, and IS TRUE keeps that from becoming a join.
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
