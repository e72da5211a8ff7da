-- Counts a stream's retained copies, so that the trimmer knows how many pages of kept_remove.sql it takes to check them
-- all.
-- Callers: CountKept in kept.go.

SELECT count(*) FROM {kept} k WHERE k.stream_id = $1::bigint
