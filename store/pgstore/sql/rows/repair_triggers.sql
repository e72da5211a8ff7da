-- Restores the triggers for groups in rows. EnsureSchema runs it in one transaction when inspect_schema.sql finds a
-- trigger missing or disabled. The definitions must match the migrations, and prependLocks finds the tables to lock
-- from the CREATE lines.
-- Callers: describeDefect in schema_inspect.go.

-- OR REPLACE also enables a trigger. A constraint trigger cannot be replaced, and DROP TRIGGER would wait for a dump.
CREATE OR REPLACE TRIGGER {=finish_erased} AFTER UPDATE ON {events} REFERENCING NEW TABLE AS changed
EXECUTE FUNCTION {finish_erased}();
CREATE OR REPLACE TRIGGER {=finish_erased} AFTER DELETE ON {kept} REFERENCING OLD TABLE AS changed
WHEN (current_setting('rheo.is_erasing', true) = 'on')
EXECUTE FUNCTION {finish_erased}();
CREATE OR REPLACE TRIGGER {=guard_stand_in} AFTER UPDATE ON {ledgers} FOR EACH ROW WHEN (OLD.stand_in = NEW.stand_in)
EXECUTE FUNCTION {guard_stand_in}();
CREATE OR REPLACE TRIGGER {=drop_cursor} AFTER DELETE ON {ledgers} FOR EACH ROW WHEN (OLD.stand_in IS NOT NULL)
EXECUTE FUNCTION {drop_cursor}();
CREATE OR REPLACE TRIGGER {=drop_queued} AFTER DELETE ON {groups} FOR EACH ROW WHEN (OLD.in_rows)
EXECUTE FUNCTION {drop_queued}();
DO $do$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = $n${noted}$n$::regclass AND t.tgname = (parse_ident($n${=commit_noted}$n$))[1]) THEN
        CREATE CONSTRAINT TRIGGER {=commit_noted} AFTER INSERT ON {noted} DEFERRABLE INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION {commit_noted}();
    END IF;
    ALTER TABLE {noted} ENABLE TRIGGER {=commit_noted};
END $do$;
