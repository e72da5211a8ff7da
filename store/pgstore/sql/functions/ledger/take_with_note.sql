-- take_with_note is a trigger that increments the taken counter when an earlier release removes a note. Such a release
-- may do that while the handler is still running. With the note gone and the counter unchanged, a second transaction in
-- that handler would find the lease in its snapshot and commit too.
--
-- The trigger's WHEN clause (sql/repair_trigger.sql) skips notes whose taken is -1 or more, and transactions that have
-- set rheo.knows_survivors.
CREATE OR REPLACE FUNCTION {take_with_note}() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    UPDATE {ledgers} l SET taken = l.taken + 1 WHERE l.group_id = OLD.group_id AND l.partition = OLD.partition;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${take_with_note}$n$);
