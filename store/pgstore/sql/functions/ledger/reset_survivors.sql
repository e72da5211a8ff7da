-- reset_survivors is a trigger that clears a ledger's survivors when the ledger is created or deleted, or its taken
-- counter changes. It leaves only a marker row for is_untaken, with sequence 0 and the counter as its claim. The
-- process that is revoking leases then adds those that remain. An earlier release adds none, so all leases count as
-- revoked.
CREATE OR REPLACE FUNCTION {reset_survivors}() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    DELETE FROM {survivors} s WHERE s.group_id = coalesce(NEW.group_id, OLD.group_id) AND s.partition = coalesce(NEW.partition, OLD.partition);
    IF TG_OP <> 'DELETE' THEN
        INSERT INTO {survivors} (group_id, partition, sequence, claim) VALUES (NEW.group_id, NEW.partition, 0, NEW.taken);
    END IF;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${reset_survivors}$n$);
