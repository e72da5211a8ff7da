-- find_partition reads the bounds of a partition's log. Like find_cursor, it starts at the row's newest version.
-- Locks: none.
CREATE OR REPLACE FUNCTION {find_partition}(of_stream bigint, in_partition integer) RETURNS TABLE (first_sequence bigint, last_sequence bigint)
LANGUAGE sql STABLE AS $$
    SELECT log.first, log.high FROM {partitions} log
    WHERE log.stream_id = of_stream AND log.partition BETWEEN in_partition AND in_partition ORDER BY log.partition DESC LIMIT 1
$$;
