-- is_due reports whether a group's fetch may find something in any partition: new events, queued events that are due,
-- or leases that may have expired. due_groups.sql uses it to poll many groups in one statement. A partition that needs
-- a sweep but has no leases doesn't count, because sweep_group handles that without a fetch.
-- Locks: none.
CREATE OR REPLACE FUNCTION {is_due}(of_stream bigint, of_group bigint, ordering text, partition_count integer, now bigint) RETURNS boolean
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    partitions CONSTANT integer[] := ARRAY(SELECT generate_series(0, partition_count - 1)); -- as an argument, this would make each call plan anew
BEGIN
    RETURN EXISTS (
        SELECT FROM {cursors_with_work}(of_stream, of_group, ordering, partitions, now, until => now) listed
        WHERE {has_events}(listed.progress, listed.last_sequence, ordering, now) OR {has_leases}(listed.progress));
END $$;

CALL {set_search_path}($n${is_due}$n$);
