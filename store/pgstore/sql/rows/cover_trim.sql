-- Updates the stand-in ledgers of the stream $1 before a trim removes the partitions $2 up to the sequences $3. An
-- earlier release could otherwise remove the copies that trim_keep.sql is about to make. It runs under the trim lock.
-- Callers: queueTrim in trim.go.

SELECT {cover_trim}($1::bigint, $2::integer[], $3::bigint[])
