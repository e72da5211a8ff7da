-- has_pending reports whether committed events of the stream have no sequence yet. It ignores a copied mark; see
-- move_events. Appends, fetches and reads call it, so it must stay one lookup. After a wrong "false", they overtake or
-- miss these events. sql/append_one.sql has a copy of the condition.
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
