-- finish_erased is a trigger function that finishes erased events for every group, by deleting their leases and their
-- rows in queued.
--
-- An erasure fires it twice, with the affected rows in the transition table "changed":
--
--   - First for the UPDATE of events, when the function sets rheo.is_erasing for the transaction.
--   - Then for the DELETE from kept. That trigger requires the setting, so other deletions from kept finish nothing.
--
-- A statement can't pass arguments to its triggers, so a store with a test clock puts the time in rheo.test_time.
--
-- The loop's fixed order stops two erasures from locking cursors in opposite orders. OFFSET 0 makes PostgreSQL look the
-- groups up by stream, even with stale statistics. The DELETE gets its lock order only from following the primary key
-- of in_flight, which starts with the sequence.
--
-- Locks: the erasure has locked the ledgers; this function locks the cursors, then the leases by ascending sequence.
CREATE OR REPLACE FUNCTION {finish_erased}() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    test_time CONSTANT bigint := nullif(current_setting('rheo.test_time', true), '')::bigint;
    part      record;
    progress  {cursors};
BEGIN
    PERFORM set_config('rheo.is_erasing', 'on', true);
    FOR part IN
        SELECT g.id AS group_id, erased.partition, erased.sequences
        FROM (
            SELECT event.stream_id, event.partition, array_agg(event.sequence) AS sequences FROM changed event
            WHERE TG_OP = 'DELETE' OR event.payload IS NULL GROUP BY event.stream_id, event.partition
        ) erased
        CROSS JOIN LATERAL (SELECT g.id FROM {groups} g WHERE g.stream_id = erased.stream_id OFFSET 0) g
        ORDER BY erased.partition, g.id
    LOOP
        progress := {lock_cursor}(part.group_id, part.partition, may_wait => true);
        CONTINUE WHEN progress.group_id IS NULL; -- the group has no cursor any more
        DELETE FROM {in_flight} lease WHERE lease.sequence = ANY (part.sequences) AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
        IF progress.queued_count > 0 THEN
            PERFORM {save_cursor}({change_queued}(progress, {store_time}(test_time), removed => part.sequences, added => NULL));
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${finish_erased}$n$);
