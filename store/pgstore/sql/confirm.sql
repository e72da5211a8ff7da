-- Makes a commit wait until earlier commits are durable. A call needs that if it finds its change already made, or has
-- just committed asynchronously.
--
-- A commit waits for the disk and for synchronous standbys only if its transaction has written something. This is the
-- smallest write.
-- Callers: conn.go, document.go, erase.go, groups.go, rows_settle.go, streams.go.

SELECT FROM {streams} s WHERE s.name = $1::text FOR KEY SHARE
