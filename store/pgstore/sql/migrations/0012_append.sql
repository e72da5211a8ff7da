-- Triggers and programs in other languages can append events with SQL.

-- partition_of returns the partition of a key in UTF-8, as Go chooses it: Erlang's phash2, which is Bob Jenkins' lookup2.
CREATE FUNCTION {partition_of}(bytes bytea, partitions bigint) RETURNS bigint LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    mask  constant bigint := 4294967295;
    size  integer := length(bytes);
    tail  integer := size - size % 12;
    a     bigint  := 2654435769;
    b     bigint  := 2654435769;
    c     bigint  := 147926629;
    shift integer[];
BEGIN
    IF size = 0 OR partitions = 1 THEN
        RETURN c % partitions;
    END IF;
    -- The last block is filled with zeros. Its ninth byte is left free for the size.
    bytes := overlay(bytes || decode(repeat('00', 12), 'hex') PLACING decode('00', 'hex') FROM tail + 9 FOR 0);
    FOR at IN 0 .. tail BY 12 LOOP
        FOR i IN 0 .. 3 LOOP
            a := a + (get_byte(bytes, at + i)::bigint << 8 * i);
            b := b + (get_byte(bytes, at + 4 + i)::bigint << 8 * i);
            c := c + (get_byte(bytes, at + 8 + i)::bigint << 8 * i);
        END LOOP;
        b := b & mask;
        c := (c + CASE at WHEN tail THEN size ELSE 0 END) & mask;
        FOREACH shift SLICE 1 IN ARRAY ARRAY[[13, 8, 13], [12, 16, 5], [3, 10, 15]] LOOP
            a := ((a - b - c) # (c >> shift[1])) & mask;
            b := ((b - c - a) # (a << shift[2])) & mask;
            c := ((c - a - b) # (b >> shift[3])) & mask;
        END LOOP;
    END LOOP;
    RETURN c % partitions;
END $$;

-- name_problem says what is wrong with an ID, a type or the name of a metadata entry, or returns null.
CREATE FUNCTION {name_problem}(field text, name text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    hidden text;
BEGIN
    IF octet_length(name) NOT BETWEEN 1 AND 255 THEN
        RETURN format('%s has %s bytes, must have 1 to 255', field, octet_length(name));
    END IF;
    -- Controls, formats, separators, spaces other than U+0020, and private characters.
    hidden := upper(to_hex(ascii(substring(name COLLATE "C" FROM
        E'[\\u0001-\\u001F\\u007F-\\u00A0\\u00AD\\u0600-\\u0605\\u061C\\u06DD\\u070F\\u0890\\u0891\\u08E2\\u1680\\u180E\\u2000-\\u200F'
        '\\u2028-\\u202F\\u205F-\\u206F\\u3000\\uE000-\\uF8FF\\uFDD0-\\uFDEF\\uFEFF\\uFFF0-\\uFFFB\\uFFFE\\uFFFF\\U000110BD\\U000110CD'
        '\\U00013430-\\U0001343F\\U0001BCA0-\\U0001BCA3\\U0001D173-\\U0001D17A\\U00040000-\\U000E00FF\\U000E01F0-\\U0010FFFF]'))));
    RETURN field || ' holds U+' || lpad(hidden, greatest(4, length(hidden)), '0') || ', must be printable characters';
END $$;

-- event_problem says which limit an event exceeds, in the words that Go uses, or returns null.
CREATE FUNCTION {event_problem}(id text, key text, type text, metadata jsonb, payload jsonb) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    problem text := coalesce({name_problem}('id', id), {name_problem}('type', nullif(type, '')));
    entry   record;
    bytes   bigint := 0;
BEGIN
    IF octet_length(key) > 1024 THEN
        problem := format('key has %s bytes, the limit is 1024', octet_length(key));
    END IF;
    IF jsonb_typeof(metadata) <> 'object' THEN
        RETURN 'metadata must be a JSON object';
    ELSIF metadata IS NOT NULL THEN
        FOR entry IN SELECT m.key AS name, jsonb_typeof(m.value) AS kind, octet_length(metadata ->> m.key) AS bytes FROM jsonb_each(metadata) m LOOP
            problem := coalesce(problem, {name_problem}('metadata name', entry.name), CASE
                WHEN entry.kind <> 'string' THEN format('metadata[%s] must be a string', entry.name)
                WHEN entry.bytes > 65536 THEN format('metadata[%s] has %s bytes, the limit is 65536', entry.name, entry.bytes) END);
            bytes := bytes + octet_length(entry.name) + entry.bytes;
        END LOOP;
    END IF;
    RETURN CASE
        WHEN problem IS NOT NULL THEN problem
        WHEN bytes > 65536 THEN format('metadata has %s bytes, the limit is 65536', bytes)
        WHEN octet_length(payload::text) > 1048576 THEN format('payload has %s bytes, the limit is 1048576', octet_length(payload::text))
        WHEN payload @? 'strict $.**{64} ? (@.type() == "array" || @.type() == "object")' THEN 'payload must be JSON: nested deeper than 64 levels'
        WHEN payload @? 'strict $.** ? (@.type() == "number" && @ != 0 && (@.abs() > 1.7976931348623158e308 || @.abs() < 2.5e-324))'
            THEN 'payload must be JSON: number out of range, the limit is that of a float64'
    END;
END $$;

-- append adds an event to a stream when the present transaction commits, as AppendTx does, and returns its ID. It runs with the rights of its
-- owner, so the caller needs only the right to call it. With a time, it schedules the event, as ScheduleTx does.
CREATE FUNCTION {append}(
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
    IF abs(micros - coalesce(nullif(current_setting(notified, true), ''), '0')::bigint) >= 50000 THEN
        PERFORM pg_notify('rheo_' || $n${pending}$n$::regclass::oid, 'p:' || stream), set_config(notified, micros::text, false);
    END IF;
    RETURN id;
END $$;

CALL {set_search_path}($n${append}$n$);

-- Only roles that may append with Go may call it, and those to which you grant it.
REVOKE EXECUTE ON FUNCTION {append} FROM PUBLIC;
DO $$
DECLARE
    role text;
BEGIN
    FOR role IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = $n${pending}$n$::regclass AND a.privilege_type = 'INSERT'
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', $n${append}$n$, role);
    END LOOP;
END $$;

INSERT INTO {migrations} (version) VALUES (-12);
