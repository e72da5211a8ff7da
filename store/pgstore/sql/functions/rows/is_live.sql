-- is_live reports whether a fetch may try the fast path, lease_live, in a partition whose log ends at log_end. That
-- requires a few new events, and no other delivery rule in effect. Every new rule needs a condition here that excludes
-- it.
-- Locks: none.
CREATE OR REPLACE FUNCTION {is_live}(progress {cursors}, log_end bigint, request {fetch_request}, wanted integer)
RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.queued_count = 0 AND log_end - progress.cursor BETWEEN 1 AND least(wanted, 16)
       AND NOT ({needs_reorder}(progress, request.ordering) OR request.for_suspect OR {has_rate_limits}(request)
                OR request.ordering = 'partition' OR request.max_per_key IS NOT NULL OR request.conditions IS NOT NULL)
$$;
