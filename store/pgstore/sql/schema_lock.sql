-- A template for the start of a transaction that changes tables while they are in use. The caller replaces TABLES with
-- their names, and COMMANDS with the locking statements. After lock_not_available, changeSchema waits and retries. The
-- text below is part of the output of Migrations.
-- Callers: formatLocks in schema_locks.go.

-- Takes all locks of the following statements, or none. No statement on a table waits for that longer than lock_timeout.
DO $lock$
DECLARE
    setting        CONSTANT text := current_setting('lock_timeout');
    deadlock_check CONSTANT interval := current_setting('deadlock_timeout');
    patience       interval := coalesce(nullif(setting::interval, '0'), '800ms');
    commands       text[] := ARRAY[COMMANDS]::text[];
    command        text;
    relation       regclass;
    fraction       float;
    deadline       timestamptz;
BEGIN
    IF EXISTS (SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'relation' AND mode IN ('ExclusiveLock', 'AccessExclusiveLock')) THEN
        RETURN; -- this transaction blocks others already, so it must not take its time
    END IF;

    -- Autovacuum yields only to a statement that has waited for deadlock_timeout. This lock blocks no reader or writer.
    PERFORM set_config('lock_timeout', ceil(1000 * extract(epoch FROM deadlock_check + '3s'))::text, true);
    FOREACH relation IN ARRAY ARRAY[TABLES]::regclass[] LOOP
        IF NOT (SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = relation) THEN
            RAISE insufficient_privilege USING MESSAGE = format('must be owner of table %s', relation);
        END IF;
        EXECUTE format('LOCK TABLE %s IN SHARE UPDATE EXCLUSIVE MODE', relation);
    END LOOP;

    -- Others may lock in another order. A round ends before the server looks for a deadlock, and frees its locks. The
    -- next round waits longer, and moves the lock that was missing to the front of the views, or of the tables.
    IF cardinality(commands) > 1 THEN
        patience := least(patience, 0.8 * deadlock_check);
    END IF;
    FOREACH fraction IN ARRAY ARRAY[0.125, 0.25, 0.5, 1] LOOP
        BEGIN
            command := commands[1];
            IF command ^@ 'ALTER VIEW' THEN -- its queries can be slow, and this wait delays only them
                PERFORM set_config('lock_timeout', '3s', true);
                EXECUTE command;
            END IF;
            deadline := clock_timestamp() + fraction * patience;
            FOREACH command IN ARRAY commands LOOP
                PERFORM set_config('lock_timeout', greatest(ceil(1000 * extract(epoch FROM deadline - clock_timestamp())), 1)::text, true);
                EXECUTE command;
            END LOOP;
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            IF fraction = 1 THEN
                RAISE;
            END IF;
        END;
        commands := ARRAY(SELECT c FROM unnest(commands) WITH ORDINALITY AS t(c, n) ORDER BY c ^@ 'LOCK', c <> command, n);
        PERFORM pg_sleep_for(fraction * patience); -- the others catch up
    END LOOP;
    PERFORM set_config('lock_timeout', setting, true);
END $lock$;
