-- store_time returns the database's time in microseconds since 1970, unless a test overrides it. sql/now.sql and other
-- statements have copies of the expression; search for clock_timestamp.
CREATE OR REPLACE FUNCTION {store_time}(test_time bigint) RETURNS bigint LANGUAGE sql AS $$
    SELECT coalesce(test_time, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)
$$;
