-- needs_sweep reports whether a lease in a partition may have expired, so that sweep_leases must look. Fetches and
-- polls look for expired leases only then, so sweep_at must never lie after an expiry.
CREATE OR REPLACE FUNCTION {needs_sweep}(progress {cursors}, now bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.sweep_at <= now) IS TRUE
$$;
