-- Describes the streams in $1, or all streams if $1 is null. Deleted streams don't appear, because they have no
-- partitions. If a stream has staged events, the caller moves them and reads again. Run lookups_begin.sql first.
-- Callers: Streams in streams.go.

SELECT s.id, s.name, s.config, s.created_at, bounds.firsts, bounds.lasts, {has_pending}(s.id)
FROM {streams} s
CROSS JOIN LATERAL (
    SELECT array_agg(p.first_sequence ORDER BY n) AS firsts, array_agg(p.last_sequence ORDER BY n) AS lasts
    FROM generate_series(0, s.partitions - 1) AS n CROSS JOIN LATERAL {find_partition}(s.id, n) p
) bounds
WHERE ($1::text[] IS NULL OR s.name = ANY ($1::text[])) AND bounds.lasts IS NOT NULL
  AND (NULL::{ledgers}).token IS NULL -- see stream_find.sql
ORDER BY s.name
