-- ledger_string decodes a string in a ledger, following store/ledger/format.go. The index 0 is the empty string, a
-- known index refers to an earlier string, and a new index is followed by the length and the bytes.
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
