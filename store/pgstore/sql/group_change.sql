-- Replaces a group's config by compare-and-swap, from $2 to $3. Settings, pauses and history all change this way. No
-- row means a conflict. changeConfig also runs stream_change.sql, so both must have the same parameters and result.
-- Callers: tryEdit in document.go.

UPDATE {groups} g SET config = $3::text::jsonb WHERE g.id = $1::bigint AND g.config = $2::text::jsonb RETURNING g.id
