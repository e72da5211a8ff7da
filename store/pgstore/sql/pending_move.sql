-- One step of a mover, in a transaction of its own: moves up to $3 staged events or about $4 bytes of the stream $1
-- into the log. $2 says whether to wait for another mover. functions/move_events.sql has the rules and the results.
-- Callers: moveStaged in tx_sequence.go.

SELECT m.last_serial, m.newest_serial, m.types, m.dropped::text FROM {move_events}($1::bigint, $2::boolean, $3::integer, $4::integer) m
