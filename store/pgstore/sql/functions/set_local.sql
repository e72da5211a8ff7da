-- set_local changes a setting for the rest of the transaction. RDS Proxy pins a connection when it sees SET or
-- set_config in a statement, but it doesn't look inside functions. This function must have no SET clause, or PostgreSQL
-- could undo the change when it returns.
CREATE OR REPLACE FUNCTION {set_local}(setting text, value text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN pg_catalog.set_config(setting, value, true);
END $$;
