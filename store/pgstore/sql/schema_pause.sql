-- A template for the first transaction of a migration that adds a column or replaces a key. It pauses all groups,
-- because busy consumers would never let the migration get its lock. The caller replaces ALTERED with the tables being
-- altered, and TABLES with those plus the tables that get an index or trigger.
--
-- It writes the fields of storekit.Pause, which every fetch obeys. schema_resume.sql recognizes the pause by its
-- reason, so change both together. It must be idempotent, because changeSchema starts over after lock_not_available.
-- The text below is part of the output of Migrations.
-- Callers: splitIntoTransactions in schema_locks.go.

-- Pauses all groups until the end of this migration, and for at most 10 seconds. If a long transaction such as a dump
-- is in the way, a pause would not help, so it fails instead.
DO $pause$
DECLARE
    deadline CONSTANT timestamptz := clock_timestamp() + '3s';
    holders  text[];
    now      bigint;
BEGIN
    LOOP
        holders := ARRAY(
            SELECT l.virtualtransaction FROM pg_locks l JOIN pg_database d ON d.oid = l.database
            WHERE d.datname = current_database() AND l.granted AND l.pid IS DISTINCT FROM pg_backend_pid() AND l.mode <> 'SIReadLock'
              AND (l.relation = ANY (ARRAY[ALTERED]::regclass[])
                   OR l.relation = ANY (ARRAY[TABLES]::regclass[]) AND l.mode <> 'AccessShareLock')
              AND (holders IS NULL OR l.virtualtransaction = ANY (holders)));
        EXIT WHEN holders = '{}';
        IF clock_timestamp() > deadline THEN
            RAISE lock_not_available USING MESSAGE = 'lock timeout: a long transaction uses the tables; try again later';
        END IF;
        PERFORM pg_sleep(0.05);
    END LOOP;
    now := extract(epoch FROM clock_timestamp()) * 1000000;
    UPDATE {groups} SET config = config || jsonb_build_object('paused', 'the schema is being migrated', 'paused_until', now + 10000000)
    WHERE coalesce((config ->> 'paused_until')::bigint, 0) <= now OR config ->> 'paused' = 'the schema is being migrated';
END $pause$;
