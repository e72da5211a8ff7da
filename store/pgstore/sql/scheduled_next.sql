-- Returns the earliest due time of each stream's scheduled events, or null. Unless $3 is null, it looks only that many
-- microseconds ahead. An extra row with an empty name has the current time. Every process with a consumer polls this
-- statement, so it is sent without BEGIN and COMMIT. scheduled_next_all.sql is the variant for many streams.
-- Callers: findNextScheduled in schedule_next.go.

WITH clock AS MATERIALIZED (SELECT coalesce($2::timestamptz, clock_timestamp()) AS now)
SELECT s.name, {next_due_by}(s.id, coalesce(clock.now + $3::bigint * interval '1 microsecond', 'infinity'))
FROM clock, {streams} s WHERE s.name = ANY ($1::text[])
UNION ALL
SELECT '', clock.now FROM clock
