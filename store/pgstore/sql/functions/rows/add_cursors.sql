-- add_cursors creates a row in cursors for each of a group's ledgers. It must remain idempotent, because a switch to
-- rows calls it once directly and again through start_rows.
-- Locks: none.
CREATE OR REPLACE FUNCTION {add_cursors}(of_group bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO {cursors} (group_id, partition, cursor, has_key_order)
    SELECT ledger.group_id, ledger.partition, ledger.cursor, (SELECT g.config ->> 'ordering' = 'key' FROM {groups} g WHERE g.id = of_group) IS TRUE
    FROM {ledgers} ledger WHERE ledger.group_id = of_group
    ON CONFLICT DO NOTHING;
END $$;

CALL {set_search_path}($n${add_cursors}$n$);
