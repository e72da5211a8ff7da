-- Returns the database's time, as a sample for storeparts.DatabaseClock. It must use the same clock and unit as the
-- function store_time, because processes compare the result with stored times.
-- Callers: askForTime in clock.go.

SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint
