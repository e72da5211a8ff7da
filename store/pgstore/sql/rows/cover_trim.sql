-- Updates the stand-ins of the stream $1 before a trim removes the partitions $2 through the sequences $3. Otherwise an
-- earlier release could remove the copies that trim_keep.sql makes next. It runs under the trim lock. Nobody reads the
-- result.
-- Callers: queueTrim in trim.go.

SELECT {cover_trim}($1::bigint, $2::integer[], $3::bigint[])
