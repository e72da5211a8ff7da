-- may_notify is false if the setting rheo.notify is off. PostgreSQL cannot prepare a transaction for a two-phase commit
-- after it has notified. sql/tx_append.sql and the function append ask it in your transaction. Without a notification,
-- polls find the events.
CREATE OR REPLACE FUNCTION {may_notify}() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT coalesce(nullif(current_setting('rheo.notify', true), '')::boolean, true)
$$;
