-- Removes a range of old events from the log, under the trim lock. In the same transaction, trim_keep.sql must first
-- copy the events that groups still need, and trim_first.sql must then record the new start of the log.
-- Callers: queueTrim in trim.go.

DELETE FROM {events} e
WHERE e.stream_id = $1::bigint AND e.partition = $2::integer AND e.sequence BETWEEN $3::bigint AND $4::bigint
