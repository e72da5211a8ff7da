-- Streams with IndexKeys have an index by key.

-- indexed_stream is the stream_id if the stream has IndexKeys, and otherwise null. An append copies it from the partition to the events.
-- A query by key names this column in place of stream_id. Then no other index fits, even if the statistics of the table are old.
ALTER TABLE {partitions} ADD COLUMN indexed_stream bigint;
ALTER TABLE {events} ADD COLUMN indexed_stream bigint;

CREATE INDEX {=events_key} ON {events} (indexed_stream, key, partition, sequence) WHERE indexed_stream IS NOT NULL;

-- sequence_pending gives sequences to events that committed transactions have appended, up to 1000 in each partition. It drops events
-- whose ID the partition has already, and returns those of them that have another content. It locks the partitions in ascending order,
-- as an append does. Each statement sees what was committed before it began, so none misses an event.
CREATE OR REPLACE FUNCTION {sequence_pending}(of_stream bigint)
RETURNS TABLE (dropped_partition integer, dropped_id text, dropped_type text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off AS $$
DECLARE
    at      integer;
    last    bigint;
    indexed bigint;
    batch   bigint[];
    added   bigint;
BEGIN
    FOR at IN SELECT DISTINCT w.partition FROM {pending} w WHERE w.stream_id = of_stream ORDER BY 1 LOOP
        SELECT p.high, p.indexed_stream INTO last, indexed FROM {partitions} p WHERE p.stream_id = of_stream AND p.partition = at FOR UPDATE;
        CONTINUE WHEN NOT FOUND; -- the stream was deleted
        batch := ARRAY(SELECT w.serial FROM {pending} w WHERE w.stream_id = of_stream AND w.partition = at ORDER BY w.serial LIMIT 1000);
        WITH firsts AS (
            SELECT DISTINCT ON (w.id) w.* FROM {pending} w
            WHERE w.stream_id = of_stream AND w.partition = at AND w.serial = ANY (batch)
            ORDER BY w.id, w.serial
        )
        INSERT INTO {events} (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
        SELECT f.stream_id, last + row_number() OVER (ORDER BY f.serial), f.ts, f.partition, f.id, f.key, f.type, f.metadata, f.payload, indexed
        FROM firsts f
        WHERE NOT EXISTS (SELECT FROM {events} e WHERE e.stream_id = of_stream AND e.partition = at AND e.id = f.id);
        GET DIAGNOSTICS added = ROW_COUNT;
        UPDATE {partitions} p SET high = last + added WHERE p.stream_id = of_stream AND p.partition = at;
        IF added < cardinality(batch) THEN
            RETURN QUERY
            SELECT w.partition, w.id, w.type
            FROM {pending} w
            JOIN {events} e ON e.stream_id = of_stream AND e.partition = at AND e.id = w.id AND e.payload IS NOT NULL
            WHERE w.stream_id = of_stream AND w.partition = at AND w.serial = ANY (batch)
              AND (e.key <> w.key OR e.type <> w.type OR e.payload <> w.payload);
        END IF;
        DELETE FROM {pending} w WHERE w.stream_id = of_stream AND w.partition = at AND w.serial = ANY (batch);
    END LOOP;
END $$;
