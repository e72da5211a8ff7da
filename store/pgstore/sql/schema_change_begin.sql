-- Prepares each transaction in which EnsureSchema migrates or repairs. $1 is the streams table, which may not exist
-- yet.
--
-- The timeout ends the transaction if this process freezes while holding locks. The tables' schema is moved to the
-- front of search_path, because that is where objects with unqualified names are created.
-- Callers: attemptPlan in schema_change.go.

SELECT set_config('idle_in_transaction_session_timeout', '10s', true),
       (SELECT set_config('search_path', concat_ws(', ', c.relnamespace::regnamespace, nullif(current_setting('search_path'), '')), true)
        FROM pg_class c WHERE c.oid = to_regclass($1::text))
