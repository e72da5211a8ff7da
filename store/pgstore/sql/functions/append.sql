-- append is the SQL equivalent of AppendTx: it adds an event to a stream when the current transaction commits, and
-- returns the event's ID. Given a time, it schedules the event like ScheduleTx. It runs with its owner's privileges, so
-- callers need only EXECUTE.
--
-- Users call it from SQL and from triggers, so its parameters are public API. It must validate events and choose
-- partitions exactly as Go does (sql_append_test.go), and notify the same channel as sql/channel.sql. The transaction
-- must be assigned its ID before the event gets its serial; see raise_moved.
CREATE OR REPLACE FUNCTION {append}(
    stream text, type text DEFAULT NULL, key text DEFAULT NULL, payload jsonb DEFAULT NULL, id text DEFAULT NULL, metadata jsonb DEFAULT NULL,
    at timestamptz DEFAULT '-infinity', name text DEFAULT NULL
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    called       constant timestamptz := clock_timestamp();
    micros       constant bigint := extract(epoch FROM called) * 1000000;
    is_new       constant boolean := coalesce(id, '') = '';
    is_later     constant boolean := at IS DISTINCT FROM '-infinity' OR name IS NOT NULL;
    failure      constant text := format('rheo: append to stream "%s": ', stream);
    problem      text;
    target       record;
    in_partition integer;
    notified     text;
    version      text;
    given        jsonb;
    repeated     text;
BEGIN
    IF is_new OR is_later THEN -- a UUIDv7 with twelve bits for the time within the millisecond
        version := encode(overlay(uuid_send(gen_random_uuid()) PLACING int8send((micros / 1000 << 16) + 28672 + micros % 1000 * 4096 / 1000) FROM 1), 'hex')::uuid;
        id := CASE WHEN is_new THEN version ELSE id END;
    END IF;
    name := coalesce(nullif(name, ''), id);
    key := coalesce(key, '');
    type := coalesce(type, '');
    payload := coalesce(payload, 'null');
    metadata := nullif(nullif(metadata, 'null'), jsonb_build_object());
    problem := coalesce({name_problem}('stream name', coalesce(stream, '')), {event_problem}(id, key, type, metadata, payload), CASE
        WHEN NOT is_later THEN NULL
        WHEN at IS NULL OR at = '-infinity' THEN 'time is missing; set at'
        WHEN at < 'epoch' THEN format('time is %s, must not be before 1970', at)
        WHEN at > called + interval '10 years' THEN format('time is %s, must be at most 10 years ahead', at)
        ELSE {name_problem}('name', name) END);
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = failure || 'invalid: ' || problem;
    END IF;
    SELECT s.id, s.partitions INTO target FROM {streams} s WHERE s.name = stream;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = failure || 'not found: the stream does not exist; create it with EnsureStream';
    END IF;
    in_partition := {partition_of}(convert_to(CASE key WHEN '' THEN name ELSE key END, 'UTF8'), target.partitions);
    IF NOT is_new AND {has_conflict}(target.id, in_partition, id, key, type, payload) THEN
        RAISE unique_violation USING MESSAGE = failure || format(
            'conflict: partition %s has another event with the ID "%s"; give each event an ID of its own', in_partition, id);
    END IF;
    IF is_later THEN
        repeated := {find_repeated}(target.id, key, name, CASE WHEN NOT is_new THEN id END, at, type, metadata, payload);
        IF repeated IS NOT NULL THEN
            RETURN repeated;
        END IF;
        given := jsonb_build_array(jsonb_build_object('due', at, 'partition', in_partition, 'version', version, 'name', name, 'id', id,
            'key', key, 'type', type, 'metadata', metadata, 'payload', payload::text));
        IF is_new OR json_typeof({find_ids}(target.id, given)) = 'null' THEN
            PERFORM {schedule}(target.id, given);
        END IF;
        RETURN id;
    END IF;
    INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload, new_id)
    SELECT target.id, called, in_partition, id, key, type, metadata, payload, is_new WHERE pg_current_xact_id() IS NOT NULL;
    -- Transactions that notify commit one after the other. Consumers keep looking for a while after a notification, so a connection sends
    -- at most one in 50ms for each stream.
    notified := 'rheo.notified_' || target.id;
    IF abs(micros - coalesce(nullif(current_setting(notified, true), ''), '0')::bigint) >= 50000 AND {may_notify}() THEN
        PERFORM pg_notify('rheo_' || $n${pending}$n$::regclass::oid, 'p:' || stream), set_config(notified, micros::text, false);
    END IF;
    RETURN id;
END $$;

CALL {set_search_path}($n${append}$n$);
