-- reset_survivors runs when a ledger is created or deleted, and when its counter taken changes. It leaves only the row
-- for the counter, which is_untaken reads: its sequence is 0, and its claim is the counter. The process that takes
-- leases away then adds those that remain. An older version adds none, so all leases count as taken.
CREATE OR REPLACE FUNCTION {reset_survivors}() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    DELETE FROM {survivors} s WHERE s.group_id = coalesce(NEW.group_id, OLD.group_id) AND s.partition = coalesce(NEW.partition, OLD.partition);
    IF TG_OP <> 'DELETE' THEN
        INSERT INTO {survivors} (group_id, partition, sequence, claim) VALUES (NEW.group_id, NEW.partition, 0, NEW.taken);
    END IF;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${reset_survivors}$n$);
