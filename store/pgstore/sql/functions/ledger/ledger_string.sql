-- ledger_string reads a string of a ledger. The number 0 is the empty string, and a known number stands for an earlier
-- string. After a new number, the size and the bytes follow. Only ledger_runs calls it. It must follow
-- store/ledger/format.go.
CREATE OR REPLACE FUNCTION {ledger_string}(ledger bytea, INOUT pos integer, INOUT strings text[], OUT value text) LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    place bigint;
    size  bigint;
BEGIN
    SELECT u.pos, u.value INTO pos, place FROM {uvarint}(ledger, pos) u;
    IF place > cardinality(strings) THEN
        SELECT u.pos, u.value INTO pos, size FROM {uvarint}(ledger, pos) u;
        strings := strings || convert_from(substring(ledger FROM pos + 1 FOR size::integer), 'UTF8');
        pos := pos + size::integer;
    END IF;
    value := coalesce(strings[place], '');
END $$;
