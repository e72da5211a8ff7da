-- Restores the triggers that fence commits for groups in ledgers (ledger_notes.go). EnsureSchema runs it in one
-- transaction when inspect_schema.sql finds a trigger missing or disabled. The definitions must match the migrations,
-- and prependLocks finds the tables to lock from the CREATE lines.
-- Callers: describeDefect in schema_inspect.go.

-- Create only the missing triggers, because DROP TRIGGER would wait for a running dump.
DO $do$
DECLARE
    present name[] := ARRAY(SELECT t.tgname FROM pg_trigger t WHERE t.tgrelid IN ($n${ledgers}$n$::regclass, $n${acked}$n$::regclass));
BEGIN
    IF (parse_ident($n${=reset_survivors}$n$))[1] <> ALL (present) THEN
        CREATE TRIGGER {=reset_survivors} AFTER INSERT OR DELETE OR UPDATE OF taken ON {ledgers} FOR EACH ROW EXECUTE FUNCTION {reset_survivors}();
    END IF;
    ALTER TABLE {ledgers} ENABLE TRIGGER {=reset_survivors};
    -- Fire reset_survivors for the ledgers that changed while it was off.
    UPDATE {ledgers} l SET taken = l.taken + 1
    WHERE l.stand_in IS NULL
      AND NOT EXISTS (SELECT FROM {survivors} s WHERE (s.group_id, s.partition, s.sequence, s.claim) = (l.group_id, l.partition, 0, l.taken));

    IF (parse_ident($n${=check_acked}$n$))[1] <> ALL (present) THEN
        CREATE CONSTRAINT TRIGGER {=check_acked} AFTER INSERT ON {acked} DEFERRABLE INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION {check_acked}();
    END IF;
    IF (parse_ident($n${=take_with_note}$n$))[1] <> ALL (present) THEN
        CREATE TRIGGER {=take_with_note} AFTER DELETE ON {acked}
        FOR EACH ROW WHEN (OLD.taken < -1 AND current_setting('rheo.knows_survivors', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION {take_with_note}();
    END IF;
    ALTER TABLE {acked} ENABLE TRIGGER {=check_acked}, ENABLE TRIGGER {=take_with_note};
END $do$;
