-- Returns the stored or staged events with the given IDs, as JSON. It may run in the user's transaction. See
-- callWithRows for the parameters.
-- Callers: findIDs in schedule.go.

SELECT {find_ids}(s.id, $3::text::jsonb)::text FROM {streams} s WHERE s.name = $1::text AND $2::integer IN (0, s.partitions)
