-- The table is often empty when PostgreSQL makes a plan, and has a million rows a minute later.
SELECT set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true), set_config('enable_sort', 'off', true),
       set_config('jit', 'off', true)
