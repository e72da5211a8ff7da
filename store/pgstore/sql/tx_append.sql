-- Stages events in the user's transaction, without locking any row that others need. $1 is a txAppend as JSON. If an ID
-- already exists with different content, it stages nothing and returns that ID. No row means that the stream doesn't
-- exist. The caller caches the location for tx_append_one.sql.
--
-- The transaction must be assigned its ID before the events get their serials; see raise_moved.
-- Callers: appendAll in tx_append.go.

WITH request AS MATERIALIZED (
    SELECT s.id AS stream_id, s.ctid::text AS location, r.*
    FROM jsonb_to_record($1::text::jsonb) AS r(stream text, partitions integer, new_ids boolean, notify regclass, events jsonb)
    JOIN {streams} s ON s.name = r.stream AND r.partitions IN (0, s.partitions)
    WHERE pg_current_xact_id() IS NOT NULL AND (NULL::{ledgers}).token IS NULL -- see stream_find.sql
), input AS MATERIALIZED (
    SELECT r.stream_id, r.new_ids, i.number, i.ts, i.partition, i.id, i.key, i.type, i.metadata, i.payload::jsonb
    FROM request r
    CROSS JOIN jsonb_to_recordset(r.events) AS i(
        number bigint, ts timestamptz, partition integer, id text, key text, type text, metadata jsonb, payload text)
), conflict AS MATERIALIZED (
    SELECT i.partition, i.id FROM input i
    WHERE NOT i.new_ids AND {has_conflict}(i.stream_id, i.partition, i.id, i.key, i.type, i.payload)
    LIMIT 1
), added AS (
    INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload, new_id)
    SELECT i.stream_id, i.ts, i.partition, i.id, i.key, i.type, i.metadata, i.payload, i.new_ids
    FROM input i
    WHERE NOT EXISTS (SELECT FROM conflict)
    ORDER BY i.number
)
SELECT r.location, c.id IS NOT NULL, coalesce(c.partition, 0), coalesce(c.id, ''),
       CASE WHEN r.notify IS NOT NULL AND c.id IS NULL AND {may_notify}()
            THEN pg_notify('rheo_' || r.notify::oid, 'p:' || r.stream) IS NULL ELSE false END
FROM request r
LEFT JOIN conflict c ON true
