-- zigzag decodes 0, 1, 2, 3, ... to 0, -1, 1, -2, ..., which is how store/ledger/format.go stores time differences.
CREATE OR REPLACE FUNCTION {zigzag}(value bigint) RETURNS bigint LANGUAGE sql IMMUTABLE STRICT AS $$
    SELECT ((value >> 1) & 9223372036854775807) # -(value & 1)
$$;
