-- sweep_group runs sweep_leases in each of a group's partitions where a sweep is due. Fetches normally do this, but an
-- idle group has no fetch to do its last cleanup. The commit doesn't wait for the disk, because a lost sweep is simply
-- repeated.
-- Locks: the cursors that are free.
CREATE OR REPLACE FUNCTION {sweep_group}(of_group bigint, now bigint) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors};
BEGIN
    FOR progress IN SELECT * FROM {cursors} stored WHERE stored.group_id = of_group AND stored.sweep_at <= now FOR UPDATE SKIP LOCKED LOOP
        PERFORM set_config('synchronous_commit', 'off', true);
        PERFORM {save_cursor}({sweep_leases}(progress));
    END LOOP;
END $$;

CALL {set_search_path}($n${sweep_group}$n$);
