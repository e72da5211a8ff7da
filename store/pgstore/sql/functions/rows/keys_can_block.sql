-- keys_can_block reports whether one event's lease can make other events with its key wait, because of per-key order or
-- a per-key limit. If not, fetches don't look for busy keys. A new reason to wait must also be added to lane_room,
-- find_blocked and is_live.
CREATE OR REPLACE FUNCTION {keys_can_block}(progress {cursors}, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order OR request.max_per_key IS NOT NULL
$$;
