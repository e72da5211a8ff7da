-- Restores the triggers that keep groups consistent with commits, erasures and deletions. EnsureSchema runs it in one
-- transaction when inspect_schema.sql finds a trigger missing or disabled. The definitions must match the migrations,
-- and prependLocks finds the tables to lock from the CREATE lines.
-- Callers: describeDefect in schema_inspect.go.

-- OR REPLACE also enables a trigger. A constraint trigger cannot be replaced, and DROP TRIGGER would wait for a dump.
CREATE OR REPLACE TRIGGER {=finish_erased} AFTER UPDATE ON {events} REFERENCING NEW TABLE AS changed
EXECUTE FUNCTION {finish_erased}();
CREATE OR REPLACE TRIGGER {=finish_erased} AFTER DELETE ON {kept} REFERENCING OLD TABLE AS changed
WHEN (current_setting('rheo.is_erasing', true) = 'on')
EXECUTE FUNCTION {finish_erased}();
CREATE OR REPLACE TRIGGER {=drop_cursor} AFTER DELETE ON {ledgers} FOR EACH ROW EXECUTE FUNCTION {drop_cursor}();
DO $do$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = $n${noted}$n$::regclass AND t.tgname = (parse_ident($n${=commit_noted}$n$))[1]) THEN
        CREATE CONSTRAINT TRIGGER {=commit_noted} AFTER INSERT ON {noted} DEFERRABLE INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION {commit_noted}();
    END IF;
    ALTER TABLE {noted} ENABLE TRIGGER {=commit_noted};
END $do$;
