-- Prepares each transaction in which EnsureSchema migrates or repairs. $1 is the table of streams, which may not exist
-- yet.
--
-- If this process freezes while it holds locks, the server ends its transaction. A name without a schema is created in
-- the first schema of search_path, so that must be the schema of the tables.
-- Callers: attemptPlan in schema_change.go.

SELECT set_config('idle_in_transaction_session_timeout', '10s', true),
       (SELECT set_config('search_path', concat_ws(', ', c.relnamespace::regnamespace, nullif(current_setting('search_path'), '')), true)
        FROM pg_class c WHERE c.oid = to_regclass($1::text))
