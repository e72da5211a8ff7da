-- Moves up to $3 events, or about $4 bytes, from the pending table into the log of the stream $1. $2 says whether to
-- wait for a concurrent move. It needs its own transaction; see functions/move_events.sql.
-- Callers: moveStaged in tx_sequence.go.

SELECT m.last_serial, m.newest_serial, m.types, m.dropped::text FROM {move_events}($1::bigint, $2::boolean, $3::integer, $4::integer) m
