-- Returns one row for each stream in $1, partition in $2 and sequence in $3, in that order. The time is NULL if the log
-- does not have the event. It corrects OldestUnfinished of groups.sql, if notes have finished the oldest events. No
-- fetch depends on it.
-- Callers: readOldestUnfinished in ledger_describe.go.

SELECT e.ts
FROM unnest($1::bigint[], $2::integer[], $3::bigint[]) WITH ORDINALITY AS wanted(stream_id, partition, sequence, number)
LEFT JOIN LATERAL (
    SELECT e.ts FROM {events} e
    WHERE e.stream_id = wanted.stream_id AND e.partition = wanted.partition AND e.sequence BETWEEN wanted.sequence AND wanted.sequence
    ORDER BY e.sequence LIMIT 1
) e ON true
ORDER BY wanted.number
