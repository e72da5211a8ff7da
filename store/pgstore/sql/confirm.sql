-- Makes the commit wait until earlier commits are durable. A call needs this when it finds that its change has already
-- been made, or when it has just committed asynchronously.
--
-- A commit waits for the disk and for synchronous standbys only if its transaction wrote something, and this row lock
-- is the smallest possible write.
-- Callers: conn.go, document.go, erase.go, groups.go, rows_settle.go, streams.go.

SELECT FROM {streams} s WHERE s.name = $1::text FOR KEY SHARE
