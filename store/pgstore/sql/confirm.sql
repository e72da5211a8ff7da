-- A commit waits for the disk and for synchronous standbys only if its transaction has written something. This is the smallest write.
SELECT FROM {streams} s WHERE s.name = $1::text FOR KEY SHARE
