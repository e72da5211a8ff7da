-- guard_stand_in is a trigger that stops a process from consuming a group in rows as if it used ledgers. Its WHEN
-- clause (sql/rows/repair_triggers.sql) matches ledger updates that leave the stand_in column unchanged, so
-- write_stand_in gets past it by incrementing that column. A null also disables the trigger, which covers groups in
-- ledgers and freeze_rows.
--
-- It allows erasures (see finish_erased), and changes of ordering, which rewrite the ledger unchanged. Earlier releases
-- show the message to their operator. This release recognizes the SQLSTATE (codeInRows), and looks the group up again.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {guard_stand_in}() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('rheo.is_erasing', true) = 'on' OR (NEW.ledger = OLD.ledger AND NEW.taken = OLD.taken) THEN
        RETURN NULL;
    END IF;
    RAISE EXCEPTION 'the group keeps its progress in rows, which this release of Rheo cannot change; nothing is damaged. '
        'Upgrade this program, or switch the group back with "rheo switch ledgers"'
    USING ERRCODE = 'P0R01';
END $$;
