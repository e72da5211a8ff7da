-- Sets a hash field unless it already exists. This is how streams and groups are registered: when several processes
-- create the same one, the first record wins, and they all get that record back without another round trip.
-- KEYS: hash
-- ARGV: field, value
-- Returns the field's current value.
local hash, field, value = KEYS[1], ARGV[1], ARGV[2]
call('HSETNX', hash, field, value)
return call('HGET', hash, field)
