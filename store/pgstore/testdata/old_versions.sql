-- Leaves behind the row versions that a busy stream accumulates while an old snapshot is open.
SET enable_seqscan = off;

DO $$
DECLARE
    location tid;
BEGIN
    FOR location IN SELECT ctid FROM rheo_partitions LOOP
        FOR i IN 1 .. 12000 LOOP
            UPDATE rheo_partitions SET high = high WHERE ctid = location RETURNING ctid INTO location;
        END LOOP;
    END LOOP;
    FOR location IN SELECT ctid FROM rheo_limits LOOP
        FOR i IN 1 .. 12000 LOOP
            UPDATE rheo_limits SET value = value WHERE ctid = location RETURNING ctid INTO location;
        END LOOP;
    END LOOP;
END $$;

INSERT INTO rheo_scheduled (stream_id, due, partition, bytes, version, name, id, key, type, payload)
SELECT s.id, now() + interval '1 day', 0, 0, n, 'moved', n, n, '', to_jsonb(repeat('x', 1000)) FROM rheo_streams s, generate_series(1, 1000) n;
DELETE FROM rheo_scheduled WHERE name = 'moved';

-- The serials are below the stream's low-water mark, like those of events that have entered the log.
INSERT INTO rheo_pending (serial, stream_id, ts, partition, id, key, type, payload, new_id) OVERRIDING SYSTEM VALUE
SELECT -n, s.id, now(), 0, n, '', '', to_jsonb(repeat('x', 1000)), true FROM rheo_streams s, generate_series(1, 1000) n;
DELETE FROM rheo_pending WHERE serial < 0;

-- Once a table is mostly dead rows and has been analyzed, the planner prefers bitmap scans, which read every version.
-- That takes at least two live rows, and enough dead ones.
INSERT INTO rheo_partitions (stream_id, partition) SELECT s.id, n FROM rheo_streams s, generate_series(100, 20000) n;
DELETE FROM rheo_partitions WHERE partition >= 100;
INSERT INTO rheo_limits SELECT l.group_id, n, 1, 0, repeat('x', 1000) FROM rheo_limits l, generate_series(1, 3000) n;
DELETE FROM rheo_limits WHERE id > 1;
INSERT INTO rheo_streams (name, partitions, created_at) VALUES ('other', 1, now());
INSERT INTO rheo_moved SELECT s.id, 0, -n, pg_current_xact_id() FROM rheo_streams s, generate_series(1, 12000) n ORDER BY 1, 3;
DELETE FROM rheo_moved WHERE candidate < -1;
ANALYZE rheo_partitions, rheo_limits, rheo_moved;
