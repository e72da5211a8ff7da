-- Returns when the first scheduled event of each stream is due, or null. The row with the empty name has the present
-- time. Each process with a consumer polls it, so it is sent without BEGIN and COMMIT. scheduled_next_all.sql does the
-- same for many streams.
-- Callers: NextScheduled in schedule.go.

SELECT s.name, {next_due}(s.id) FROM {streams} s WHERE s.name = ANY ($1::text[])
UNION ALL
SELECT '', coalesce($2::timestamptz, clock_timestamp())
