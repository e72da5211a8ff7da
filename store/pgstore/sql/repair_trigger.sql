-- DROP TRIGGER would wait for a dump.
DO $do$ BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = $n${acked}$n$::regclass AND t.tgname = (parse_ident($n${=check_acked}$n$))[1]) THEN
        CREATE CONSTRAINT TRIGGER {=check_acked} AFTER INSERT ON {acked} DEFERRABLE INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION {check_acked}();
    END IF;
END $do$;

ALTER TABLE {acked} ENABLE TRIGGER {=check_acked};
