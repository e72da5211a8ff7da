-- It first waits for a trim that has read the old settings; see trim.go.
WITH locked AS MATERIALIZED (
    SELECT s.id, pg_advisory_xact_lock_shared(s.tableoid::integer, s.id::integer) FROM {streams} s WHERE s.id = $1::bigint
)
UPDATE {streams} s SET config = $3::text::jsonb WHERE s.id = (SELECT id FROM locked) AND s.config = $2::text::jsonb RETURNING s.id
