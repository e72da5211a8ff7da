-- Locks nothing, but fails on a connection that can only read.
SELECT FROM {ledgers} WHERE false FOR UPDATE
