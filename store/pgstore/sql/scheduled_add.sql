-- Stores scheduled events through functions/schedule.sql, possibly in the user's transaction. See callWithRows for the
-- parameters.
-- Callers: schedule in schedule.go.

SELECT {schedule}(s.id, $3::text::jsonb)::text FROM {streams} s WHERE s.name = $1::text AND $2::integer IN (0, s.partitions)
