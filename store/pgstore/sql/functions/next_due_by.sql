-- next_due_by returns the earliest due time of the stream's scheduled events, or null if none is due by the deadline.
-- It is polled for every stream, so it must remain a single lookup. While an old snapshot is open, the deadline stops
-- the lookup before it reaches the dead rows of later events that have been moved or cancelled.
CREATE OR REPLACE FUNCTION {next_due_by}(of_stream bigint, deadline timestamptz) RETURNS timestamptz LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (
        SELECT w.due FROM {scheduled} w WHERE w.stream_id = of_stream AND w.due > '-infinity' AND w.due <= deadline ORDER BY w.due LIMIT 1);
END $$;

CALL {set_search_path}($n${next_due_by}$n$);
