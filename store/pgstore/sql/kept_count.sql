-- Counts the kept events of a stream, without a lock. The trimmer computes from the count how many pages of
-- kept_remove.sql check them all.
-- Callers: CountKept in kept.go.

SELECT count(*) FROM {kept} k WHERE k.stream_id = $1::bigint
