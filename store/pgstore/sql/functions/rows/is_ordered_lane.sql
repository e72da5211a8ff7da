-- is_ordered_lane reports whether a lane's events must be delivered in order. Events without a key have a negative lane
-- and are unordered. Some functions inline this rule; search for has_key_order.
CREATE OR REPLACE FUNCTION {is_ordered_lane}(progress {cursors}, lane bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order AND lane >= 0
$$;
