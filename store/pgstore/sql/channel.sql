-- Returns the store's own channel. A channel belongs to the whole database, so it is named after the OID of the table
-- pending, whose name is $1. notify.sql, tx_append.sql, functions/append.sql and earlier releases compute the same name.
-- Callers: findChannel in watch.go.

SELECT 'rheo_' || $1::text::regclass::oid
