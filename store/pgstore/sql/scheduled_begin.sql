-- Leaves only the plans that follow an index, whatever the statistics say. It returns no row if the stream was deleted.
SELECT set_config('enable_seqscan', 'off', true) || set_config('enable_sort', 'off', true) || set_config('jit', 'off', true)
FROM {streams} s WHERE s.id = $1::bigint AND s.name = $2::text
