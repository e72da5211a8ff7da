-- Returns the events in the given ranges without their type and content, so that package delivery can keep each key in
-- order. It must read the log and the kept table in one statement, because a trim moves events between them.
--
-- Without ORDER BY, stale statistics make PostgreSQL read the whole partition through the ID index, once per range.
-- Callers: Read in ledger_events.go.

SELECT e.sequence, e.ts, r.partition, e.id, e.key, ''::text, NULL::jsonb, NULL::jsonb
FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS r(partition, first, last)
CROSS JOIN LATERAL (
    (SELECT e.sequence, e.ts, e.id, e.key FROM {events} e
     WHERE e.stream_id = $1::bigint AND e.partition = r.partition AND e.sequence BETWEEN r.first AND r.last
     ORDER BY e.sequence LIMIT r.last - r.first + 1)
    UNION ALL
    SELECT k.sequence, k.ts, k.id, k.key FROM {kept} k
    WHERE k.stream_id = $1::bigint AND k.partition = r.partition AND k.sequence BETWEEN r.first AND r.last
) e
