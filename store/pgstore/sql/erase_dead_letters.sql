-- Removes the dead letters of erased events in all groups, because their reasons may quote the content. It runs once
-- per partition, after erase_lock.sql.
-- Callers: Erase in erase.go.

DELETE FROM {rejected} d
WHERE d.group_id = ANY (ARRAY(SELECT g.id FROM {groups} g WHERE g.stream_id = $1::bigint))
  AND d.partition = $2::integer AND d.sequence = ANY ($3::bigint[])
