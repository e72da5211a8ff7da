-- Adds a stop to each place at which a call can wait for a lock; see TestPairsAtLocks. To hold the real lock instead
-- would also block the second call.

CREATE SEQUENCE stops MINVALUE -1000000 START 1;

-- The first process waits at the stop that counts the sequence up to 0.
CREATE FUNCTION pass_stop() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('application_name') = 'first' THEN
        IF nextval('public.stops') = 0 THEN
            PERFORM pg_advisory_xact_lock_shared(0);
        END IF;
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION stop_write() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM public.pass_stop();
    RETURN NULL;
END $$;

DO $$
DECLARE
    takes_lock CONSTANT text := '(FOR (NO KEY |KEY )?(UPDATE|SHARE)|_advisory_)';
    locking    CONSTANT text := '(;|\mBEGIN|\mTHEN|\mELSE|\mLOOP)(?=\s+(PERFORM|SELECT|WITH|FOR|IF)\M[^;]*' || takes_lock || ')';
    relation   text;
    definition text;
BEGIN
    -- A statement that writes stops when it has its snapshot, as if it waited for its first row.
    FOR relation IN SELECT tablename FROM pg_tables WHERE schemaname = 'public' LOOP
        EXECUTE format('CREATE TRIGGER stop BEFORE INSERT OR UPDATE OR DELETE ON %I EXECUTE FUNCTION stop_write()', relation);
    END LOOP;
    -- A function stops before each statement that locks. Unlike PERFORM, ASSERT leaves FOUND as it is.
    FOR definition IN
        SELECT regexp_replace(pg_get_functiondef(p.oid), '--[^\n]*', '', 'g')
        FROM pg_proc p JOIN pg_language l ON l.oid = p.prolang
        WHERE p.proname LIKE 'rheo\_%' AND l.lanname = 'plpgsql' AND p.prosrc ~ takes_lock
    LOOP
        EXECUTE regexp_replace(definition, locking, '\1 ASSERT public.pass_stop();', 'g');
    END LOOP;
    ASSERT pg_get_functiondef('rheo_lock_cursor'::regproc) LIKE '%pass_stop%', 'the pattern finds no statement';
END $$;
