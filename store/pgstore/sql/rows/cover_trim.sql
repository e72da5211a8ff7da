-- Earlier releases learn which events a group in the row layout needs from its placeholder ledgers. This updates those
-- before the partitions $2 of the stream $1 are trimmed up to $3, or such a release could remove the copies that
-- trim_keep.sql is about to make. It runs under the trim lock.
-- Callers: queueTrim in trim.go.

SELECT {cover_trim}($1::bigint, $2::integer[], $3::bigint[])
