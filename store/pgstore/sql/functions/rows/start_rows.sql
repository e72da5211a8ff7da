-- start_rows puts a group into the row layout when it is created or switched. It copies each ledger's cursor into
-- cursors, and replaces the ledger with a stand-in for earlier releases (see write_stand_in). If the ledgers had
-- unfinished events, the caller must first queue them with queue_runs, in the same transaction.
-- Locks: the caller has locked the ledgers; this function locks the group.
CREATE OR REPLACE FUNCTION {start_rows}(of_group bigint) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors};
BEGIN
    UPDATE {groups} g SET in_rows = true WHERE g.id = of_group;
    PERFORM {add_cursors}(of_group);
    FOR progress IN SELECT * FROM {cursors} stored WHERE stored.group_id = of_group LOOP
        PERFORM {write_stand_in}(progress, lowest_open => progress.first_queued);
    END LOOP;
END $$;

CALL {set_search_path}($n${start_rows}$n$);
