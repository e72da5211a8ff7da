-- Returns the earliest due time of each stream's scheduled events, or null. An extra row with an empty name has the
-- current time. Every process with a consumer polls this statement, so it is sent without BEGIN and COMMIT.
-- scheduled_next_all.sql is the variant for many streams.
-- Callers: NextScheduled in schedule.go.

SELECT s.name, {next_due}(s.id) FROM {streams} s WHERE s.name = ANY ($1::text[])
UNION ALL
SELECT '', coalesce($2::timestamptz, clock_timestamp())
