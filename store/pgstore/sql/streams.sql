-- Describes the streams in $1, or all streams if $1 is null. Deleted streams don't appear, because they have no
-- partitions. If a stream has staged events, the caller moves them and reads again.
-- Callers: Streams in streams.go.

SELECT s.id, s.name, s.config, s.created_at, array_agg(p.first ORDER BY p.partition), array_agg(p.high ORDER BY p.partition),
       {has_pending}(s.id)
FROM {streams} s JOIN {partitions} p ON p.stream_id = s.id
WHERE $1::text[] IS NULL OR s.name = ANY ($1::text[])
GROUP BY s.id ORDER BY s.name
