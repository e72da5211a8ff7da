-- has_pending reports whether the stream has committed events that are still waiting for a sequence. Appends, fetches
-- and reads all call it, so it must remain a single lookup, and a false negative would make them overtake or miss those
-- events. It ignores a low-water mark that was copied from another server; see docs/design/transactions.md.
-- sql/append_one.sql has a copy of the condition.
CREATE OR REPLACE FUNCTION {has_pending}(of_stream bigint) RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    PERFORM FROM {pending} w
    WHERE w.stream_id = of_stream
      AND w.serial > coalesce((SELECT CASE WHEN m.xmin = xid(m.writer) THEN m.through END
                               FROM {moved} m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1), 0)
    ORDER BY w.serial LIMIT 1;
    RETURN FOUND;
END $$;

CALL {set_search_path}($n${has_pending}$n$);
