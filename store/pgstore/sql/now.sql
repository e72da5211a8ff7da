-- Returns the time of the database, from which storekit.DatabaseClock counts on. It must be the clock and the unit of
-- the function store_time, because processes compare it with stored times.
-- Callers: askForTime in clock.go.

SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint
