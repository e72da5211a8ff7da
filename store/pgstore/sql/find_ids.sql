-- Returns the events with certain IDs from the log or among the staged events, as JSON. It may run in your transaction.
-- callWithRows passes the stream, its expected number of partitions or 0, and a JSON list of scheduledRow. No row means
-- that there is no such stream.
-- Callers: findIDs in schedule.go.

SELECT {find_ids}(s.id, $3::text::jsonb)::text FROM {streams} s WHERE s.name = $1::text AND $2::integer IN (0, s.partitions)
