-- is_ordered_lane reports whether the events of a lane must come in order. Events without a key have a negative lane,
-- and no order. Other functions apply the same rule without it: search for has_key_order.
CREATE OR REPLACE FUNCTION {is_ordered_lane}(progress {cursors}, lane bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order AND lane >= 0
$$;
