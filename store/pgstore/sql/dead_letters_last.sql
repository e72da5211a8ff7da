-- Returns a group's last $3 dead letters in each partition, without their events. Run dead_letters_begin.sql first.
-- Callers: LastDeadLetters in deadletters.go.

SELECT l.partition, d.sequence, d.attempts, d.reason, d.rejected_at
FROM {groups} g
JOIN {ledgers} l ON l.group_id = g.id
CROSS JOIN LATERAL (
    SELECT * FROM {rejected} d WHERE d.group_id = g.id AND d.partition = l.partition ORDER BY d.sequence DESC LIMIT $3::bigint
) d
WHERE g.stream_id = $1::bigint AND g.name = $2::text
