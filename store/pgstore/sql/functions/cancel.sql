-- cancel is the SQL equivalent of CancelTx: it removes the scheduled event with a key and name when the current
-- transaction commits. If it returns true, the event will never be appended. Like append, it runs with its owner's
-- privileges, and its parameters are public API (TestCancelWithSQL). Stream.cancelIn in package rheo implements the
-- same steps for CancelTx, so change both together.
CREATE OR REPLACE FUNCTION {cancel}(stream text, key text DEFAULT NULL, name text DEFAULT NULL) RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    failure constant text := format('rheo: cancel an event of stream "%s": ', stream);
    problem text;
    target  record;
    removed text;
    logged  json;
BEGIN
    key := coalesce(key, '');
    problem := coalesce(
        {name_problem}('stream name', coalesce(stream, '')), {event_problem}(NULL, key, NULL, NULL, NULL), {name_problem}('name', coalesce(name, '')));
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = failure || 'invalid: ' || problem;
    END IF;
    SELECT s.id, s.partitions INTO target FROM {streams} s WHERE s.name = stream;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = failure || 'not found: the stream does not exist; create it with EnsureStream';
    END IF;
    removed := {unschedule}(target.id, jsonb_build_array(jsonb_build_object('key', key, 'name', name, 'version', ''))) ->> 0;
    IF removed IS NULL THEN
        RETURN false;
    END IF;
    -- An event waits and is in the log, too, if it was scheduled again at the moment when it was appended.
    logged := {find_ids}(target.id, jsonb_build_array(jsonb_build_object(
        'id', removed, 'partition', {partition_of}(convert_to(coalesce(nullif(key, ''), name), 'UTF8'), target.partitions))));
    RETURN json_typeof(logged) = 'null';
END $$;

CALL {set_search_path}($n${cancel}$n$);
