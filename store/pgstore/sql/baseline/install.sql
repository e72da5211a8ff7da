-- The frame of the baseline. The other files in this directory are its parts, and sqlschema.Expand explains the @COPY
-- lines in them. The text below is part of the output of Baseline.
-- Callers: baselineSQL in schema_baseline.go.

-- Installs version @LATEST of Rheo's schema: tables, types, functions, triggers, views and privileges, in that order.
-- It is a single statement, so that it either installs everything or changes nothing.
-- When you upgrade Rheo, keep this file and add the output of: rheo migrate --print --after @LATEST
DO $baseline$
DECLARE
    other_tables text[] := ARRAY[
    @TABLE_NAMES];
    missing_tables text[] := ARRAY(SELECT name FROM unnest(other_tables) AS name WHERE to_regclass(name) IS NULL);
    installed_version integer;
    checks_bodies text := current_setting('check_function_bodies');
    given record;
BEGIN

-- Leave an existing installation alone.
IF to_regclass($n${migrations}$n$) IS NULL THEN
    missing_tables := array_append(missing_tables, $n${migrations}$n$);
ELSE
    installed_version := (SELECT max(version) FROM {migrations} WHERE version > 0);
END IF;
IF installed_version < @LATEST THEN
    RAISE 'the database has an older version of Rheo''s schema; use rheo migrate --print --after %', installed_version;
ELSIF installed_version > @LATEST OR (installed_version = @LATEST AND cardinality(missing_tables) = 0) THEN
    RETURN;
ELSIF cardinality(missing_tables) = 0 THEN
    RAISE 'the database has Rheo''s tables, but no record of their version; rheo doctor says how to restore it';
ELSIF installed_version = @LATEST OR NOT other_tables <@ missing_tables THEN
    RAISE 'some of Rheo''s tables are missing: %; restore the store from a backup or, to start over without its events, '
        'remove Rheo''s remaining tables and install again', array_to_string(missing_tables, ', ');
END IF;

-- ==== Tables ====

@CREATE_SCHEMA@TABLES

-- ==== Types ====

@TYPES

-- ==== Functions ====

-- Functions survive a reset that removes only tables. Replacing them keeps your own objects that depend on them.
-- Their bodies are checked on first use, because they call functions that are defined further down.
SET LOCAL check_function_bodies = off;

@FUNCTIONS

PERFORM set_config('check_function_bodies', checks_bodies, true);

-- ==== Triggers ====

-- This makes a handler's commit fail if its lease has passed to another consumer.
@COPY TRIGGER commit_noted

-- These keep the dead-letter counts up to date.
@COPY TRIGGER count_added
@COPY TRIGGER count_removed
@COPY TRIGGER count_truncated

-- An erased event counts as finished in every group.
CREATE TRIGGER {=finish_erased} AFTER UPDATE ON {events} REFERENCING NEW TABLE AS changed EXECUTE FUNCTION {finish_erased}();
@COPY TRIGGER finish_erased

-- A deleted group loses its cursors and leases.
@COPY TRIGGER drop_cursor

-- ==== Views ====

-- Each group's progress and backlog, per partition.
@COPY VIEW lag

-- The events that a group has reached but not finished.
@COPY VIEW leases

-- The dead letters, with their events.
@COPY VIEW dead_letters

-- The scheduled events that are due but have not been appended yet, per stream.
@COPY VIEW due

-- ==== Privileges ====

@REVOKE_FROM_WEB_ROLES

-- These two functions write with their owner's privileges, so they are not open to everyone.
REVOKE EXECUTE ON FUNCTION {append}, {cancel} FROM PUBLIC;

-- If your default privileges let a role write to the tables, grant it what those writes need.
FOR given IN
    SELECT a.privilege_type, coalesce(r.rolname, 'public') AS role
    FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a LEFT JOIN pg_roles r ON r.oid = a.grantee
    WHERE c.oid = $n${pending}$n$::regclass
LOOP
    IF given.privilege_type = 'INSERT' THEN
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %I', $n${append}$n$, given.role);
    END IF;
    IF given.privilege_type = 'INSERT' AND given.role <> 'public' THEN
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %I', $n${cancel}$n$, given.role);
    END IF;
    IF given.privilege_type IN ('INSERT', 'DELETE') THEN
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %I', $n${rejected_counts}$n$, given.role);
    END IF;
    IF given.privilege_type = 'UPDATE' THEN
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %I',
            $n${cursors}, {in_flight}, {renewals}, {queued}, {queues}, {noted}$n$, given.role);
    END IF;
END LOOP;

@GRANT_FUNCTIONS

-- Record the migrations that this baseline stands for.
INSERT INTO {migrations} (version) VALUES
    @VERSION_ROWS;

END $baseline$;
