-- needs_sweep reports whether a lease in the partition may have expired. Fetches and polls look for expired leases only
-- when it is true, so sweep_at must never be later than any expiry. It can be true without any leases, because an
-- acknowledgement leaves sweep_at alone. sweep_group has a copy of the condition.
CREATE OR REPLACE FUNCTION {needs_sweep}(progress {cursors}, now bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.sweep_at <= now) IS TRUE
$$;
