-- Replaces the document of a group by compare-and-swap: $2 is the document that was read, and $3 the new one. Settings,
-- pauses and the history all change this way, in a transaction of their own. If it returns no row, the caller reads and
-- edits again. changeConfig runs stream_change.sql with the same parameters and result.
-- Callers: tryEdit in document.go.

UPDATE {groups} g SET config = $3::text::jsonb WHERE g.id = $1::bigint AND g.config = $2::text::jsonb RETURNING g.id
