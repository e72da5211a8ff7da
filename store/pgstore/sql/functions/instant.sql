-- instant turns microseconds since 1970 into a time. add_dead_letters and views call it. The seconds are apart, because
-- an interval is multiplied in floating point.
CREATE OR REPLACE FUNCTION {instant}(micros bigint) RETURNS timestamptz LANGUAGE sql IMMUTABLE STRICT AS $$
    SELECT timestamptz 'epoch' + (micros / 1000000) * interval '1 second' + (micros % 1000000) * interval '1 microsecond'
$$;
