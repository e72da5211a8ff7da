-- Makes the statements on the table limits follow an index, until the transaction ends. It changes no result.
--
-- The table is often empty when PostgreSQL makes a plan, and has a million rows a minute later.
-- Callers: heartbeats.go, limits.go.

SELECT {set_local}('enable_seqscan', 'off'), {set_local}('enable_bitmapscan', 'off'), {set_local}('enable_sort', 'off'),
       {set_local}('jit', 'off')
