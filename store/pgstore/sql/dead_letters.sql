-- Returns a page of a group's dead letters, each with its event from the log or the kept table. If the event is gone,
-- its fields are empty. Run dead_letters_begin.sql first. Each event must remain a single lookup, or every page would
-- read the whole partition (TestScatteredEventsAreLookedUp).
-- Callers: DeadLetters in deadletters.go.

SELECT d.sequence, coalesce(e.ts, k.ts, '0001-01-01 00:00:00+00'), d.partition, coalesce(e.id, k.id, ''), coalesce(e.key, k.key, ''),
       coalesce(e.type, k.type, ''), coalesce(e.metadata, k.metadata), coalesce(e.payload, k.payload), d.attempts, d.reason, d.rejected_at
FROM (
    SELECT r.partition, r.sequence, r.attempts, r.reason, r.rejected_at FROM {rejected} r
    WHERE r.group_id = (SELECT g.id FROM {groups} g WHERE g.stream_id = $1::bigint AND g.name = $2::text)
      AND (r.partition, r.sequence) > ($3::integer, $4::bigint)
    ORDER BY r.partition, r.sequence LIMIT $5::bigint
) d
LEFT JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $1::bigint AND e.partition = d.partition AND e.sequence BETWEEN d.sequence AND d.sequence
    ORDER BY e.sequence LIMIT 1
) e ON true
LEFT JOIN LATERAL (
    SELECT * FROM {kept} k WHERE k.stream_id = $1::bigint AND k.partition = d.partition AND k.sequence = d.sequence OFFSET 0
) k ON true
ORDER BY d.partition, d.sequence
