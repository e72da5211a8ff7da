-- to_uvarint encodes a non-negative number as a varint, and is the inverse of uvarint. It is used to encode ledgers, so
-- it must follow store/ledger/format.go.
CREATE OR REPLACE FUNCTION {to_uvarint}(value bigint) RETURNS bytea LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    one_byte CONSTANT bytea := decode('00', 'hex');
    data     bytea := '';
BEGIN
    WHILE value >= 128 LOOP
        data := data || set_byte(one_byte, 0, (value & 127)::integer + 128);
        value := value >> 7;
    END LOOP;
    RETURN data || set_byte(one_byte, 0, value::integer);
END $$;
