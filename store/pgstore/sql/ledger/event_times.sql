-- Returns the timestamp of each event identified by a stream in $1, a partition in $2 and a sequence in $3, in input
-- order. The timestamp is NULL if the log doesn't have the event. It is used only to correct OldestUnfinished.
-- Callers: correctOldestUnfinished in ledger_describe.go.

SELECT e.ts
FROM unnest($1::bigint[], $2::integer[], $3::bigint[]) WITH ORDINALITY AS wanted(stream_id, partition, sequence, number)
LEFT JOIN LATERAL (
    SELECT e.ts FROM {events} e
    WHERE e.stream_id = wanted.stream_id AND e.partition = wanted.partition AND e.sequence BETWEEN wanted.sequence AND wanted.sequence
    ORDER BY e.sequence LIMIT 1
) e ON true
ORDER BY wanted.number
