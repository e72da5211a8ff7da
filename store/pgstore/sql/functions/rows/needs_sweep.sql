-- needs_sweep reports whether a lease in a partition may have expired, so that sweep_leases must look. Fetches and
-- polls look for expired leases only then, so sweep_at must never lie after an expiry. It can be true without any
-- lease, because a sweep also refreshes the stand-in. sweep_group has a copy of the condition.
CREATE OR REPLACE FUNCTION {needs_sweep}(progress {cursors}, now bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.sweep_at <= now) IS TRUE
$$;
