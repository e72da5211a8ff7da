-- commit_noted is a deferred trigger. When the user's transaction commits, it finishes an event that note_acks
-- recorded, and removes the note.
--
-- It must find the note by ctid, because SERIALIZABLE transactions that read and write the same index page make each
-- other fail. ctids aren't unique in a partitioned table, so it also compares the claim, adding 0 to avoid that
-- column's index.
--
-- Locks: the lease.
CREATE OR REPLACE FUNCTION {commit_noted}() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    PERFORM {commit_event}(NEW.group_id, NEW.partition, NEW.sequence, NEW.claim, after => 0); -- note_acks has checked the order
    DELETE FROM {noted} note WHERE note.ctid = NEW.ctid AND note.claim + 0 = NEW.claim;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${commit_noted}$n$);
