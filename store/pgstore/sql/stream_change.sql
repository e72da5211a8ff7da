-- Replaces a stream's config by compare-and-swap, from $2 to $3. No row means a conflict. Taking the trim lock in
-- shared mode makes it wait for any trim that has read the old retention settings. changeConfig also runs
-- group_change.sql, so both must have the same parameters and result.
-- Callers: EnsureStream in streams.go.

WITH locked AS MATERIALIZED (
    SELECT s.id, pg_advisory_xact_lock_shared(s.tableoid::integer, s.id::integer) FROM {streams} s WHERE s.id = $1::bigint
)
UPDATE {streams} s SET config = $3::text::jsonb WHERE s.id = (SELECT id FROM locked) AND s.config = $2::text::jsonb RETURNING s.id
