-- drop_cursor is a trigger that deletes a group's cursor and leases along with its row in ledgers, so that no handler's
-- transaction can commit with those leases afterwards. There may be millions of queued events, so they are left for
-- rows/deleted_queued.sql.
-- Locks: the deletion has locked the ledger; this function locks the cursor, then the leases by ascending sequence.
CREATE OR REPLACE FUNCTION {drop_cursor}() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    PERFORM {clear_cursor}({lock_cursor}(OLD.group_id, OLD.partition, may_wait => true), with_queued => false);
    DELETE FROM {cursors} progress WHERE progress.group_id = OLD.group_id AND progress.partition = OLD.partition;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${drop_cursor}$n$);
