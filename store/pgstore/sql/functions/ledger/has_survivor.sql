-- has_survivor reports whether a row exists in the survivors table right now, even if the transaction's snapshot is
-- older. Only a unique index can see past the snapshot, so it attempts an insert and then undoes it
-- (ledger_survivors.go).
CREATE OR REPLACE FUNCTION {has_survivor}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO {survivors} (group_id, partition, sequence, claim) VALUES (of_group, in_partition, with_sequence, with_claim);
    RAISE no_data_found; -- takes the row back
EXCEPTION
    WHEN unique_violation THEN RETURN true;
    WHEN no_data_found THEN RETURN false;
END $$;

CALL {set_search_path}($n${has_survivor}$n$);
