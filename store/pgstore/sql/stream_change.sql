-- Replaces the document of a stream by compare-and-swap: $2 is the document that was read, and $3 the new one. If it
-- returns no row, the caller begins again. It shares the trim lock, and so waits for a trim that has read the old
-- retention. changeConfig runs group_change.sql with the same parameters and result.
-- Callers: EnsureStream in streams.go.

WITH locked AS MATERIALIZED (
    SELECT s.id, pg_advisory_xact_lock_shared(s.tableoid::integer, s.id::integer) FROM {streams} s WHERE s.id = $1::bigint
)
UPDATE {streams} s SET config = $3::text::jsonb WHERE s.id = (SELECT id FROM locked) AND s.config = $2::text::jsonb RETURNING s.id
