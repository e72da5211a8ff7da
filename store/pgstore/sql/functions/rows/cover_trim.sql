-- cover_trim stops earlier releases from removing the copies that a trim retains of unfinished events. Those releases
-- remove every copy that no ledger shows as unfinished, and for a group in rows they see only a stand-in ledger that
-- may be out of date (see write_stand_in). This function therefore rewrites each stand-in whose cursor is below
-- throughs, the last sequence to trim in each partition.
-- Locks: the ledgers that it rewrites, by group and partition.
CREATE OR REPLACE FUNCTION {cover_trim}(of_stream bigint, partitions integer[], throughs bigint[]) RETURNS void
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    part    record;
    is_late boolean;
BEGIN
    FOR part IN
        SELECT g.id AS group_id, trimmed.partition, trimmed.through FROM {groups} g, unnest(partitions, throughs) AS trimmed(partition, through)
        WHERE g.stream_id = of_stream AND g.in_rows ORDER BY g.id, trimmed.partition
    LOOP
        PERFORM FROM {ledgers} summary
        WHERE summary.group_id = part.group_id AND summary.partition = part.partition AND summary.cursor < part.through FOR UPDATE;
        is_late := FOUND;
        -- One statement reads the cursor and the leases, so that they agree.
        PERFORM {write_stand_in}(progress, {lowest_open}(progress)) FROM {find_cursor}(part.group_id, part.partition) progress WHERE is_late;
    END LOOP;
END $$;

CALL {set_search_path}($n${cover_trim}$n$);
