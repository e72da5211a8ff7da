-- unschedule removes scheduled events by key and name, and returns their IDs. A non-empty version must match too.
-- events is a JSON list of scheduledRow (schedule.go). It may run in a user's transaction, and must lock rows in the
-- same order as schedule.
CREATE OR REPLACE FUNCTION {unschedule}(of_stream bigint, events jsonb) RETURNS json LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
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

CALL {set_search_path}($n${unschedule}$n$);
