-- The row with the empty name has the present time.
SELECT s.name, {next_due}(s.id) FROM {streams} s WHERE s.name = ANY ($1::text[])
UNION ALL
SELECT '', coalesce($2::timestamptz, clock_timestamp())
