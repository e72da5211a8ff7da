-- waiting_in_lanes returns each lane's first rows. Only earlier releases call it, so its behaviour must not change.
-- This release uses waiting_from_rank.
CREATE OR REPLACE FUNCTION {waiting_in_lanes}(of_set bigint, lanes bigint[], most bigint) RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT w.* FROM unnest(lanes) AS n
    CROSS JOIN LATERAL (SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.lane = n AND w.rank >= 0 ORDER BY w.rank, w.last LIMIT most) w;
END $$;

CALL {set_search_path}($n${waiting_in_lanes}$n$);
