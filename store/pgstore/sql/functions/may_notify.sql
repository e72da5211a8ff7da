-- may_notify returns false if the user has set rheo.notify to off. That is needed for two-phase commit, because
-- PostgreSQL can't prepare a transaction that has notified. Polling then finds the events instead.
CREATE OR REPLACE FUNCTION {may_notify}() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT coalesce(nullif(current_setting('rheo.notify', true), '')::boolean, true)
$$;
