-- Precedes scheduled_page.sql in its transaction, and checks the cached ID of the stream.
--
-- Leaves only the plans that follow an index, whatever the statistics say. It returns no row if the stream was deleted.
-- Callers: Scheduled in schedule.go.

SELECT {set_local}('enable_seqscan', 'off') || {set_local}('enable_sort', 'off') || {set_local}('jit', 'off')
FROM {streams} s WHERE s.id = $1::bigint AND s.name = $2::text
