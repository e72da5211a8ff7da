-- Returns the events of the stream $1 that fetch.sql has just leased with the claim $2. rows_leased.go relies on their
-- order. If a row is missing, an ordered group's fetch delivers nothing.
--
-- Events after the first $3 bytes are returned without content, and the caller releases them. "#>" makes pg_column_size
-- measure the uncompressed value.
-- Callers: queueReadLeased in rows_fetch.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, CASE WHEN e.fits THEN e.metadata END, CASE WHEN e.fits THEN e.payload END,
       e.attempts, e.reason, e.expires, e.is_held, e.is_woken
FROM (
    SELECT e.*, coalesce(sum(pg_column_size(e.payload #> '{}') + coalesce(pg_column_size(e.metadata #> '{}'), 0))
                         OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), 0) < $3::bigint AS fits
    FROM {fetched_events}($1::bigint, $2::bigint) e
) e
