-- Returns a defectRow if the sequence of the pending table ($1) is behind a serial that is in use. repair_serials.sql
-- fixes that.
-- Callers: queryDefects in schema_inspect.go.

WITH sequence AS MATERIALIZED (
    SELECT name, coalesce(pg_sequence_last_value(name::regclass), 0) AS last
    FROM pg_get_serial_sequence($1::text, 'serial') AS name
    WHERE has_sequence_privilege(name, 'SELECT, USAGE')
)
SELECT 'serials behind', q.name, max(used.serial)::text
FROM sequence q
CROSS JOIN LATERAL (
    SELECT m.candidate AS serial FROM {moved} m WHERE m.candidate > q.last
    UNION ALL
    SELECT (SELECT max(w.serial) FROM {pending} w WHERE w.stream_id = s.id AND w.serial > q.last) FROM {streams} s
) used
WHERE used.serial IS NOT NULL
GROUP BY q.name
