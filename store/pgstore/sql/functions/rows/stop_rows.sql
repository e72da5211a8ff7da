-- stop_rows completes a switch from rows back to ledgers. The ledgers already have the progress, so it deletes the
-- group's cursors, leases and queued events.
-- Locks: the caller has locked the group, and all that freeze_rows locks.
CREATE OR REPLACE FUNCTION {stop_rows}(of_group bigint) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors};
BEGIN
    FOR progress IN DELETE FROM {cursors} stored WHERE stored.group_id = of_group RETURNING * LOOP
        PERFORM {clear_cursor}(progress, with_queued => true);
    END LOOP;
    UPDATE {groups} g SET in_rows = false WHERE g.id = of_group;
END $$;

CALL {set_search_path}($n${stop_rows}$n$);
