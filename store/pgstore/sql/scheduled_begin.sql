-- Forces index scans for scheduled_page.sql, and checks the stream's cached ID. No row means that the stream was
-- deleted.
-- Callers: Scheduled in schedule.go.

SELECT {set_local}('enable_seqscan', 'off') || {set_local}('enable_sort', 'off') || {set_local}('jit', 'off')
FROM {streams} s WHERE s.id = $1::bigint AND s.name = $2::text
