-- With old statistics, PostgreSQL would read and sort all dead letters of a partition to find the last ones.
SELECT set_config('enable_bitmapscan', 'off', true), set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true)
