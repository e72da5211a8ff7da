-- instant converts microseconds since 1970 to a timestamp. It adds the seconds separately, because intervals are
-- multiplied in floating point and would lose precision.
CREATE OR REPLACE FUNCTION {instant}(micros bigint) RETURNS timestamptz LANGUAGE sql IMMUTABLE STRICT AS $$
    SELECT timestamptz 'epoch' + (micros / 1000000) * interval '1 second' + (micros % 1000000) * interval '1 microsecond'
$$;
