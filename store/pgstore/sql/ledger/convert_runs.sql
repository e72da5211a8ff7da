-- Copies a page of open events during a switch to rows, between convert_cursors.sql and convert_to_rows.sql. The
-- parameters are the stream, group, partition, time, count of missed events, and a JSON list of queuedRun.
-- Callers: copyRuns in ledger_to_rows.go.

SELECT {queue_runs}($1::bigint, $2::bigint, $3::integer, $4::bigint, $5::bigint, $6::text::jsonb)
