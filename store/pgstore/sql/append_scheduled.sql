-- Moves the scheduled events with the versions $7 into the log, after append_lock.sql. It appends only the rows that it
-- deletes, so two processes never append the same event. is_new is false if the log already has the ID. If $2 is true
-- and the stream has staged events, it yields and changes nothing. It returns whether it yielded, and how many rows it
-- deleted.
--
-- $3 to $6 identify the first and last event, because scanning the rows between them is cheaper than looking up each.
-- Callers: writeScheduled in append_scheduled.go.

WITH stream AS MATERIALIZED (
    SELECT $2::boolean AND {has_pending}($1::bigint) AS yields
), taken AS (
    DELETE FROM {scheduled} d
    WHERE d.ctid = ANY (ARRAY(
        SELECT w.ctid FROM {scheduled} w
        WHERE w.stream_id = $1::bigint AND w.due > '-infinity'
          AND (w.due, w.version) >= ($3::timestamptz, $4::text) AND (w.due, w.version) <= ($5::timestamptz, $6::text)
          AND NOT (SELECT yields FROM stream)
        ORDER BY w.due, w.version
        FOR UPDATE SKIP LOCKED))
      AND d.stream_id + 0 = $1::bigint AND (d.version IN (SELECT unnest($7::text[]))) IS TRUE
    RETURNING d.version
), input AS (
    SELECT i.*, row_number() OVER (PARTITION BY i.partition ORDER BY i.place) AS number
    FROM unnest($7::text[], $8::boolean[], $9::timestamptz[], $10::integer[], $11::text[], $12::text[], $13::text[], $14::text[], $15::text[])
         WITH ORDINALITY AS i(version, is_new, ts, partition, id, key, type, metadata, payload, place)
    WHERE i.is_new AND (i.version IN (SELECT version FROM taken)) IS TRUE
), counted AS MATERIALIZED (
    SELECT c.partition, {advance_partition}($1::bigint, c.partition, c.events) AS log
    FROM (SELECT partition, count(*) AS events FROM input GROUP BY partition) c
), inserted AS (
    INSERT INTO {events} (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
    SELECT $1::bigint, (c.log).last + i.number, i.ts, i.partition, i.id, i.key, i.type, i.metadata::jsonb, i.payload::jsonb, (c.log).indexed_stream
    FROM input i JOIN counted c ON c.partition = i.partition
)
SELECT yields, (SELECT count(*) FROM taken) FROM stream
