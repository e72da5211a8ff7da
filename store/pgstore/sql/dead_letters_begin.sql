-- With old statistics, PostgreSQL would read and sort all later dead letters for each page.
SELECT set_config('enable_bitmapscan', 'off', true), set_config('enable_sort', 'off', true), set_config('jit', 'off', true)
