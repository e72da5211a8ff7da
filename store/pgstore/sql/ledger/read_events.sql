-- Returns the events that a fetch has leased, ending with the event that reaches $5 bytes. Package delivery may finish
-- an event that it can't find, so this must read the log and the kept table in one statement. "#>" makes pg_column_size
-- measure the uncompressed value.
-- Callers: queueEvents in ledger_events.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM (
    SELECT e.*, coalesce(sum(pg_column_size(e.payload #> '{}') + coalesce(pg_column_size(e.metadata #> '{}'), 0))
                         OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), 0) < $5::bigint AS fits
    FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS r(partition, first, last)
    CROSS JOIN LATERAL (
        (SELECT k.sequence, k.ts, k.partition, k.id, k.key, k.type, k.metadata, k.payload FROM {kept} k
         WHERE k.stream_id = $1::bigint AND k.partition = r.partition AND k.sequence BETWEEN r.first AND r.last
         ORDER BY k.sequence)
        UNION ALL
        (SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload FROM {events} e
         WHERE e.stream_id = $1::bigint AND e.partition = r.partition AND e.sequence BETWEEN r.first AND r.last
         ORDER BY e.sequence LIMIT r.last - r.first + 1)
    ) e
) e
WHERE e.fits
