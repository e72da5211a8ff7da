-- has_due_open is like is_due, but ignores the events after the cursor, for a group that learns of those through
-- notifications. A false positive costs a fetch, but a false negative leaves retries and expired leases waiting.
-- Locks: none.
CREATE OR REPLACE FUNCTION {has_due_open}(of_stream bigint, of_group bigint, ordering text, partition_count integer, now bigint) RETURNS boolean
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    partitions CONSTANT integer[] := ARRAY(SELECT generate_series(0, partition_count - 1)); -- as an argument, this would make each call plan anew
BEGIN
    RETURN EXISTS (
        SELECT FROM {cursors_with_work}(of_stream, of_group, ordering, partitions, now, until => now) listed
        WHERE {has_events}(listed.progress, 0, ordering, now) OR ({needs_sweep}(listed.progress, now) AND {has_leases}(listed.progress)));
END $$;

CALL {set_search_path}($n${has_due_open}$n$);
