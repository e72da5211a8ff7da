-- zigzag turns 0, 1, 2, 3, ... into 0, -1, 1, -2, ... ledger_runs decodes the differences between times with it, so it
-- must follow store/ledger/format.go.
CREATE OR REPLACE FUNCTION {zigzag}(value bigint) RETURNS bigint LANGUAGE sql IMMUTABLE STRICT AS $$
    SELECT ((value >> 1) & 9223372036854775807) # -(value & 1)
$$;
