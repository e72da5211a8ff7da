-- Makes the server reuse its plans until the transaction ends. It changes no result. It precedes statements that take
-- longer to plan than to run.
-- Callers: append_write.go, deadletters.go, groups_describe.go, ledger_lock.go, ledger_storage.go.

SELECT {set_local}('plan_cache_mode', 'force_generic_plan')
