-- advance_partition locks a partition until the commit, and reserves the sequences for a number of events. It returns
-- the previous last sequence, or no row if the stream was deleted.
--
-- An UPDATE by primary key would read every version of the row that an old snapshot retains, so the row is found the
-- same way as in find_cursor, and updated by ctid. That takes two statements, because the ctid changes while the first
-- one waits for another writer.
--
-- Call it in a select list, where PostgreSQL evaluates it only for the rows that pass the WHERE clause.
CREATE OR REPLACE FUNCTION {advance_partition}(of_stream bigint, in_partition integer, events bigint)
RETURNS TABLE (last bigint, indexed_stream bigint) LANGUAGE plpgsql ROWS 1 SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
    location tid;
BEGIN
    SELECT p.ctid, p.high, p.indexed_stream INTO location, last, indexed_stream FROM {partitions} p
    WHERE p.stream_id = of_stream AND p.partition BETWEEN in_partition AND in_partition ORDER BY p.partition DESC LIMIT 1
    FOR NO KEY UPDATE;
    IF FOUND THEN
        UPDATE {partitions} p SET high = p.high + events
        WHERE p.ctid = location AND p.stream_id + 0 = of_stream AND p.partition + 0 = in_partition;
        RETURN NEXT;
    END IF;
END $$;

CALL {set_search_path}($n${advance_partition}$n$);
