-- Applies txSettings until the transaction ends. With $1, the commit does not wait for the disk, so a crash may lose
-- it. With $2, the server reuses its plans. Nobody reads the result.
-- Callers: queueSettings in conn.go.

SELECT CASE WHEN $1::boolean THEN {set_local}('synchronous_commit', 'off') END,
       {set_local}('enable_seqscan', 'off'),
       {set_local}('jit', 'off'),
       CASE WHEN $2::boolean THEN {set_local}('plan_cache_mode', 'force_generic_plan') END
