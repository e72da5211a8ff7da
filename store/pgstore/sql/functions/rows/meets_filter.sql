-- meets_filter reports whether an event meets all conditions of a group's filter, so that a fetch can skip the others
-- on the server. It must agree with the Go package match, so change both together.
--
-- conditions is a JSON array from rows_filter.go. For example, payload.items[0].price > 10 has the field "payload", the
-- path ["items", "0", "price"], the op ">" and the values [10]. Timestamps are in microseconds since 1970. Only two
-- numbers or two strings can be ordered, and strings are compared bytewise.
--
-- A missing value meets only "!=". An empty key or type can be compared, but doesn't meet "exists". Objects and arrays
-- never equal anything, which needs its own test because @> would match parts of them. An array index must be plain
-- digits, because PostgreSQL counts negative indexes from the end, and at most nine of them, so that it fits an
-- integer.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {meets_filter}(
    conditions jsonb, id text, key text, type text, in_partition integer, sequence bigint, ts timestamptz, metadata jsonb, payload jsonb)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    condition  jsonb;
    step       text;
    value      jsonb;   -- what the event has at the condition's field and path; null if it has nothing there
    operand    jsonb;   -- the condition's first value
    is_equal   boolean; -- to any of the condition's values
    comparison integer; -- the sign of value minus operand; null if they have no order
    is_met     boolean;
    is_packed  boolean := pg_column_compression(payload) IS NOT NULL OR pg_column_size(payload) > 2000;
BEGIN
    FOR i IN 0 .. jsonb_array_length(conditions) - 1 LOOP
        condition := conditions -> i;
        IF is_packed AND condition ->> 'field' = 'payload' THEN
            payload := payload #> '{}'; -- or each use would read and decompress it again
            is_packed := false;
        END IF;
        value := CASE condition ->> 'field'
            WHEN 'id' THEN to_jsonb(id) WHEN 'key' THEN to_jsonb(key) WHEN 'type' THEN to_jsonb(type)
            WHEN 'partition' THEN to_jsonb(in_partition) WHEN 'sequence' THEN to_jsonb(sequence)
            WHEN 'timestamp' THEN to_jsonb(extract(epoch FROM ts) * 1000000) WHEN 'metadata' THEN metadata ELSE payload END;
        FOR j IN 0 .. coalesce(jsonb_array_length(condition -> 'path'), 0) - 1 LOOP
            step := condition -> 'path' ->> j;
            value := CASE WHEN jsonb_typeof(value) = 'object' THEN value -> step
                          WHEN jsonb_typeof(value) = 'array' AND step ~ '^(0|[1-9][0-9]{0,8})$' THEN value -> step::integer END;
        END LOOP;
        operand := condition -> 'values' -> 0;
        is_equal := (jsonb_typeof(value) NOT IN ('object', 'array') AND condition -> 'values' @> value) IS TRUE;
        comparison := CASE WHEN jsonb_typeof(value) = 'number' AND jsonb_typeof(operand) = 'number' THEN sign(value::numeric - operand::numeric)
                         WHEN jsonb_typeof(value) = 'string' AND jsonb_typeof(operand) = 'string'
                         THEN bttextcmp((value #>> '{}') COLLATE "C", operand #>> '{}') END;
        is_met := CASE condition ->> 'op'
            WHEN 'exists' THEN value IS NOT NULL AND NOT (condition ->> 'field' IN ('key', 'type') AND value = '""')
            WHEN '=' THEN is_equal WHEN 'in' THEN is_equal WHEN '!=' THEN NOT is_equal
            WHEN '>' THEN comparison > 0 WHEN '>=' THEN comparison >= 0 WHEN '<' THEN comparison < 0 ELSE comparison <= 0 END;
        IF is_met IS NOT TRUE THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $$;
