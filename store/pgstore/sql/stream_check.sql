-- Checks a stream's cached ID before a transaction reads its log, and reports whether the stream has staged events. No
-- row means that the stream was deleted. The planner setting is for the statements that follow.
-- Callers: appendMissing in append.go; Erase in erase.go; readStream in tx_sequence.go.

SELECT {set_local}('enable_seqscan', 'off'), {has_pending}(s.id)
FROM {streams} s WHERE s.id = $1::bigint AND s.name = $2::text
