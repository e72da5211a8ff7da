-- Returns the IDs that groups.sql needs, for the streams in $1 or for all streams if $1 is null. It also reports which
-- have staged events, which the caller moves first so that the lag includes them.
-- Callers: GroupsOf in survey.go.

SELECT s.id, s.name, {has_pending}(s.id) FROM {streams} s
WHERE (NULL::{ledgers}).token IS NULL -- see stream_find.sql
  AND s.name IS NOT NULL AND ($1::text[] IS NULL OR s.name = ANY ($1::text[]))
