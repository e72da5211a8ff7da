-- set_search_path makes functions find Rheo's tables and each other, even if the caller has another search_path. A migration must call it for each
-- such function that it creates or replaces.
CREATE OR REPLACE PROCEDURE {set_search_path}(VARIADIC functions regproc[]) LANGUAGE plpgsql AS $$
DECLARE
    found_one record;
BEGIN
    FOR found_one IN SELECT p.oid::regprocedure AS name, p.pronamespace::regnamespace AS home FROM pg_proc p WHERE p.oid = ANY (functions) LOOP
        EXECUTE format('ALTER FUNCTION %s SET search_path = %s, pg_temp', found_one.name, found_one.home);
    END LOOP;
END $$;
