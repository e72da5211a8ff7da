-- Makes the server reuse query plans for the rest of the transaction, for statements that take longer to plan than to
-- run.
-- Callers: append_write.go, deadletters.go, groups_describe.go.

SELECT {set_local}('plan_cache_mode', 'force_generic_plan')
