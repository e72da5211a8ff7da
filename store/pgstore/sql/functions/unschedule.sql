-- unschedule removes events by their key and name, and by their version unless that is empty. It returns their IDs.
-- sql/scheduled_remove.sql and the function cancel call it, perhaps in your transaction. Events is a list of
-- scheduledRow (schedule.go). It must lock in the same order as schedule.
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
