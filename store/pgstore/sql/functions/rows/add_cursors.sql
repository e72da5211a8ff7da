-- add_cursors copies the cursor of each ledger of a group into the table cursors, unless that has it already.
-- start_rows calls it, and a switch to rows does so earlier in the same transaction. So it must stay idempotent.
-- Locks: none.
CREATE OR REPLACE FUNCTION {add_cursors}(of_group bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO {cursors} (group_id, partition, cursor, has_key_order)
    SELECT ledger.group_id, ledger.partition, ledger.cursor, (SELECT g.config ->> 'ordering' = 'key' FROM {groups} g WHERE g.id = of_group) IS TRUE
    FROM {ledgers} ledger WHERE ledger.group_id = of_group
    ON CONFLICT DO NOTHING;
END $$;

CALL {set_search_path}($n${add_cursors}$n$);
