-- Applies txSettings for the rest of the transaction. If $1 is true, the commit doesn't wait for the disk, so a crash
-- may lose it. If $2 is true, the server reuses query plans.
-- Callers: queueSettings in conn.go.

SELECT CASE WHEN $1::boolean THEN {set_local}('synchronous_commit', 'off') END,
       {set_local}('enable_seqscan', 'off'),
       {set_local}('jit', 'off'),
       CASE WHEN $2::boolean THEN {set_local}('plan_cache_mode', 'force_generic_plan') END
