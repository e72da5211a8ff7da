-- Returns the groups that don't have the wanted layout, each as a store.GroupName. $1 is true for rows.
-- Callers: listGroupsToSwitch in switch.go.

SELECT s.name, g.name FROM {groups} g JOIN {streams} s ON s.id = g.stream_id
WHERE g.in_rows <> $1::boolean AND g.name IS NOT NULL AND s.name IS NOT NULL
ORDER BY s.name, g.name
