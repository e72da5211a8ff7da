-- Returns the store's notification channel. Channels are shared by the whole database, so the name comes from the OID
-- of the pending table ($1). notify.sql, tx_append.sql and functions/append.sql compute the same name.
-- Callers: findChannel in watch.go.

SELECT 'rheo_' || $1::text::regclass::oid
