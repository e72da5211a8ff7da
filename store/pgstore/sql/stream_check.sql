SELECT set_config('enable_seqscan', 'off', true), {has_pending}(s.id)
FROM {streams} s WHERE s.id = $1::bigint AND s.name = $2::text
