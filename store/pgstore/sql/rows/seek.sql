-- Moves the cursor of the group $2 (stream $1, partition $3) to the sequence $5. $4 overrides the clock in tests. One
-- transaction runs it for every partition in ascending order, after trim_await.sql. It returns false if the group is
-- gone.
-- Callers: seek in rows_repair.go.

SELECT {seek_cursor}($1::bigint, $2::bigint, $3::integer, $4::bigint, $5::bigint)
