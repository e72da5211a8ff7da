-- next_due is next_due_by without a deadline. Only earlier releases call it.
CREATE OR REPLACE FUNCTION {next_due}(of_stream bigint) RETURNS timestamptz LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (SELECT w.due FROM {scheduled} w WHERE w.stream_id = of_stream AND w.due > '-infinity' ORDER BY w.due LIMIT 1);
END $$;

CALL {set_search_path}($n${next_due}$n$);
