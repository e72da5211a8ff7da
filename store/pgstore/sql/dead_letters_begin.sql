-- Sets the planner for dead_letters.sql and dead_letters_last.sql, until the transaction ends.
--
-- With old statistics, PostgreSQL would read and sort all later dead letters for each page.
-- Callers: queryDeadLetters in deadletters.go.

SELECT {set_local}('enable_bitmapscan', 'off'), {set_local}('enable_sort', 'off'), {set_local}('jit', 'off')
