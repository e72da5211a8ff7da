-- Returns the channel that functions/append.sql notifies, so that the listener can listen on it. Both must compute the
-- same name. $1 is the name of the table pending.
-- Callers: listenStatement in watch.go.

SELECT 'rheo_' || $1::text::regclass::oid
