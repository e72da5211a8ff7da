-- Locks nothing, but fails on a former primary, where the listener would never get a notification. It is sent in one
-- text with LISTEN, so it can have no parameters.
-- Callers: listenStatement in watch.go.

SELECT FROM {ledgers} WHERE false FOR UPDATE
