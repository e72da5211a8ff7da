-- needs_sweep reports whether a lease in a partition may have expired, so that sweep_leases must look.
CREATE OR REPLACE FUNCTION {needs_sweep}(progress {cursors}, now bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.sweep_at <= now) IS TRUE
$$;
