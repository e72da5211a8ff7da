-- Locks nothing, but fails on a former primary, where the listener would never receive a notification. It can't have
-- parameters, because it is sent in the same query string as LISTEN.
-- Callers: listenStatement in watch.go.

SELECT FROM {ledgers} WHERE false FOR UPDATE
