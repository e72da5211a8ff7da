-- set_search_path pins the search_path of functions, so that they find Rheo's tables and each other whatever the
-- caller's path is. A migration must call it again whenever it creates or replaces such a function.
CREATE OR REPLACE PROCEDURE {set_search_path}(VARIADIC functions regproc[]) LANGUAGE plpgsql AS $$
DECLARE
    found_one record;
BEGIN
    FOR found_one IN SELECT p.oid::regprocedure AS name, p.pronamespace::regnamespace AS home FROM pg_proc p WHERE p.oid = ANY (functions) LOOP
        EXECUTE format('ALTER FUNCTION %s SET search_path = %s, pg_temp', found_one.name, found_one.home);
    END LOOP;
END $$;
