-- may_notify is false if the setting rheo.notify is off. PostgreSQL cannot prepare a transaction for a two-phase commit after it has notified.
CREATE OR REPLACE FUNCTION {may_notify}() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT coalesce(nullif(current_setting('rheo.notify', true), '')::boolean, true)
$$;
