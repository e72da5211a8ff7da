-- Moves the group $2 of the stream $1 in the partition $3 to after the sequence $5. $4 is the test time. One
-- transaction runs it for each partition, ascending, after trim_await.sql. False means that the group is gone, or has
-- ledgers.
-- Callers: seek in rows_repair.go.

SELECT {seek_cursor}($1::bigint, $2::bigint, $3::integer, $4::bigint, $5::bigint)
