-- guard_stand_in is a trigger that keeps a process from consuming a group in rows as if it had ledgers. Its WHEN
-- (sql/rows/repair_triggers.sql) selects the updates of a ledger that leave the same number in the column stand_in.
-- write_stand_in passes by incrementing that number. A null, old or new, turns the trigger off: groups with ledgers
-- have one, and freeze_rows sets one.
--
-- It lets an erasure pass (see finish_erased), and a change of the ordering, which writes the same ledger again. An earlier release shows the message to
-- its operator. This release knows the SQLSTATE as codeInRows, and looks the group up again.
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
