-- has_survivor reports whether the table survivors has a row now, even if the snapshot of the transaction is older. It
-- changes nothing. is_untaken calls it in your transaction. It tries an insert and undoes it, because only a unique
-- index sees beyond the snapshot (ledger_survivors.go).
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
