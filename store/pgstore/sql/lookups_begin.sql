-- For statements that look a few rows up. With old statistics, PostgreSQL would read whole tables or partitions instead.
SELECT set_config('enable_bitmapscan', 'off', true), set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true)
