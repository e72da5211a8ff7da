-- schedule stores scheduled events, replacing any with the same key and name. events is a JSON list of scheduledRow
-- (schedule.go). It may run in a user's transaction, and must lock rows in the same order as unschedule.
--
-- An upsert reads all the versions of the row that an old snapshot retains twice, while an update reads them once. A
-- single event, which often moves a reminder, therefore tries an update first, and finds the row as find_cursor does.
-- A SERIALIZABLE transaction skips that search, because it would conflict with transactions that schedule other events.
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
