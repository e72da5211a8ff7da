-- uvarint decodes the varint at the zero-based position pos, and advances pos past it. It must follow
-- store/ledger/format.go.
CREATE OR REPLACE FUNCTION {uvarint}(data bytea, INOUT pos integer, OUT value bigint) LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    byte  integer;
    shift integer := 0;
BEGIN
    value := 0;
    LOOP
        byte := get_byte(data, pos);
        pos := pos + 1;
        value := value | ((byte & 127)::bigint << shift);
        EXIT WHEN byte < 128;
        shift := shift + 7;
    END LOOP;
END $$;
