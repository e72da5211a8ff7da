-- Returns true if the group is gone, or has ledgers. The caller then returns errSwitched, and the process looks the
-- group up again. It is for calls whose other statements might not notice that. "|| ''" rules out the index of names.
-- Callers: queueCheck in rows.go.

SELECT NOT EXISTS (SELECT FROM {groups} g WHERE g.id = $1::bigint AND g.name || '' IS NOT NULL AND g.in_rows)
