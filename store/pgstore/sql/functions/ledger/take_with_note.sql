-- take_with_note increases the counter taken when a process of an older version removes a note. Such a process also does that while the handler
-- is running. Without the note and the counter, a second transaction of the handler would find the lease in its
-- snapshot, and commit, too.
-- Its WHEN (sql/repair_trigger.sql) skips notes whose taken is -1 or more, and transactions that have turned
-- rheo.knows_survivors on.
CREATE OR REPLACE FUNCTION {take_with_note}() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    UPDATE {ledgers} l SET taken = l.taken + 1 WHERE l.group_id = OLD.group_id AND l.partition = OLD.partition;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${take_with_note}$n$);
