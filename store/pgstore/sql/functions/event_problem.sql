-- event_problem describes the limit that an event exceeds, or returns null. The limits and wording must match the
-- checks in package rheo (TestSQLHasTheLimitsOfGo).
CREATE OR REPLACE FUNCTION {event_problem}(id text, key text, type text, metadata jsonb, payload jsonb) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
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
