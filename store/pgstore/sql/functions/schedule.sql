-- schedule stores scheduled events, replacing any with the same key and name. events is a JSON list of scheduledRow
-- (schedule.go). It may run in a user's transaction, and must lock rows in the same order as unschedule.
CREATE OR REPLACE FUNCTION {schedule}(of_stream bigint, events jsonb) RETURNS json LANGUAGE plpgsql AS $$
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

CALL {set_search_path}($n${schedule}$n$);
