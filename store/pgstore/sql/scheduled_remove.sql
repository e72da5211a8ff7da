-- Cancels scheduled events through functions/unschedule.sql, possibly in the user's transaction, and returns their IDs
-- as JSON. See callWithRows for the parameters.
-- Callers: unschedule in schedule.go.

SELECT {unschedule}(s.id, $3::text::jsonb)::text FROM {streams} s WHERE s.name = $1::text AND $2::integer IN (0, s.partitions)
