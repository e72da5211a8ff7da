-- The events that lease_new has leased in this transaction.
SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload
FROM jsonb_to_recordset(nullif(current_setting('rheo.leased', true), '')::jsonb) AS r(partition integer, first bigint, last bigint)
CROSS JOIN LATERAL (
    SELECT * FROM {events} e
    WHERE e.stream_id = $1::bigint AND e.partition = r.partition AND e.sequence BETWEEN r.first AND r.last
    ORDER BY e.sequence OFFSET 0
) e
