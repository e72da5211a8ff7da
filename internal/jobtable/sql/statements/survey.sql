-- The statements of Table.Survey. Each reads at most one index entry per stream and status. read.sql explains the
-- placeholders.

-- name: surveyed_postgres
-- The streams whose IDs are in the JSON array $1.
(SELECT json_array_elements_text($1::text::json) AS id) s

-- name: surveyed_mysql
JSON_TABLE(CONVERT($1 USING utf8mb4), '$[*]' COLUMNS (id varchar(32) CHARACTER SET ascii PATH '$')) s

-- name: surveyed_sqlite
(SELECT value AS id FROM json_each($1)) s

-- name: by_run_at
ORDER BY run_at, id

-- name: by_updated_at
ORDER BY updated_at

-- name: by_run_at_mysql
-- In a dependent subquery, MySQL would read and sort all rows. The forced index has this order anyway.

-- name: by_updated_at_mysql
-- Likewise.

-- name: earliest_run_at
SELECT s.id, (SELECT run_at FROM {table} {use in_status} WHERE stream_id = s.id AND status = k.status AND id <> '' {:by_run_at} LIMIT 1) AS earliest
FROM {:surveyed}

-- name: survey_waiting
{:earliest_run_at}, (SELECT 'waiting' AS status) k

-- name: survey_running
{:earliest_run_at}, (SELECT 'running' AS status) k

-- name: survey_due
{:earliest_run_at}, (SELECT 'running' AS status UNION ALL SELECT 'queued' UNION ALL SELECT 'retrying') k
UNION ALL SELECT s.id, (
    SELECT run_at FROM {table} {use cancelled} WHERE cancel_requested = TRUE AND status = 'cancelled' AND stream_id = s.id {:by_run_at} LIMIT 1
) FROM {:surveyed}

-- name: survey_finished
SELECT s.id, (
    SELECT updated_at FROM {table} {use finished} WHERE stream_id = s.id AND status = k.status AND {:is_removable} {:by_updated_at} LIMIT 1
) FROM {:surveyed}, (SELECT 'succeeded' AS status UNION ALL SELECT 'failed' UNION ALL SELECT 'cancelled') k

-- name: of_group
stream_id = s.id AND consumer_group = $2

-- name: tally
-- The statement of TallyAll, which also counts. $2 is the group, and $3 the present time.
SELECT s.id,
    (SELECT count(*) FROM {table} {use in_status} WHERE {:of_group} AND status = 'running' AND id <> ''),
    (SELECT count(*) FROM {table} {use cancelled} WHERE {:of_group} AND cancel_requested = TRUE AND status = 'cancelled' AND run_at <= $3
        AND args <> ''), -- an erased job may have no event left, and counting it would hide another
    (SELECT count(*) FROM {table} {use cancelled} WHERE {:of_group} AND cancel_requested = TRUE AND status = 'cancelled' AND run_at > $3),
    (SELECT run_at FROM {table} {use in_status} WHERE {:of_group} AND status = 'queued' AND id <> '' AND run_at <= $3 {:by_run_at} LIMIT 1),
    (SELECT run_at FROM {table} {use in_status} WHERE {:of_group} AND status = 'retrying' AND id <> '' AND run_at <= $3 {:by_run_at} LIMIT 1)
FROM {:surveyed}
