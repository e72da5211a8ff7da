-- Configures the planner for dead_letters.sql and dead_letters_last.sql. With stale statistics, PostgreSQL would
-- otherwise read and sort all later dead letters for every page.
-- Callers: queryDeadLetters in deadletters.go.

SELECT {set_local}('enable_bitmapscan', 'off'), {set_local}('enable_sort', 'off'), {set_local}('jit', 'off')
