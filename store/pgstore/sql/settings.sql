-- With $1 the commit does not wait for the disk. With $2 the server does not plan each call; see useGenericPlans.
SELECT CASE WHEN $1::boolean THEN set_config('synchronous_commit', 'off', true) END,
       set_config('enable_seqscan', 'off', true),
       set_config('jit', 'off', true),
       CASE WHEN $2::boolean THEN set_config('plan_cache_mode', 'force_generic_plan', true) END
