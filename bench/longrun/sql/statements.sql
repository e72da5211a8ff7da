-- The statements that have read the most pages. A function call includes the statements inside the function.
SELECT calls, shared_blks_hit + shared_blks_read, total_exec_time, left(regexp_replace(query, '\s+', ' ', 'g'), 150)
FROM pg_stat_statements ORDER BY 2 DESC LIMIT 30
