-- Returns the IDs of the streams $1, or of all if that is null, for groups.sql. The caller first moves the staged
-- events of each stream that has some, so that the lag includes them.
-- Callers: GroupsOf in survey.go.

SELECT s.id, s.name, {has_pending}(s.id) FROM {streams} s WHERE s.name IS NOT NULL AND ($1::text[] IS NULL OR s.name = ANY ($1::text[]))
