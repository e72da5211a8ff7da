-- keys_can_block reports whether the lease of one event can make other events of its key wait: the group has order per
-- key, or a limit of leases per key. If it is false, a fetch looks for no busy keys. A new reason to wait also belongs
-- in lane_room, find_blocked and is_live.
CREATE OR REPLACE FUNCTION {keys_can_block}(progress {cursors}, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order OR request.max_per_key IS NOT NULL
$$;
