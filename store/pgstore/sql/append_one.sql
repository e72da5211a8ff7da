-- Locks a partition, appends one event, and returns the previous last sequence. If events in the pending table must
-- enter the log first, nothing is stored or returned. A duplicate ID must fail on the unique index.
--
-- The condition is a copy of has_pending, because calling the function would make the statement a fifth slower.
-- Run lookups_begin.sql first.
-- Callers: queueWrite in append_write.go.

WITH counted AS MATERIALIZED (
    SELECT {advance_partition}($1::bigint, $2::integer, 1) AS log
    WHERE (
        SELECT w.serial FROM {pending} w
        WHERE w.stream_id = $1::bigint
          AND w.serial > coalesce((SELECT CASE WHEN m.xmin = xid(m.writer) THEN m.through END
                                   FROM {moved} m WHERE m.stream_id = $1::bigint ORDER BY m.candidate DESC LIMIT 1), 0)
        ORDER BY w.serial LIMIT 1) IS NULL
)
INSERT INTO {events} (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
SELECT $1::bigint, (c.log).last + 1, $3::timestamptz, $2::integer, $4::text, $5::text, $6::text, $7::text::jsonb, $8::text::jsonb,
       (c.log).indexed_stream
FROM counted c
RETURNING partition, sequence - 1
