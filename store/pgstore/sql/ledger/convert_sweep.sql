-- Sweeps now, because a sweep during the copy would look like a change of the progress.
SELECT {sweep_group}($1::bigint, 9223372036854775807)
