-- A compare-and-swap on a field of a hash. It serves records (records.go) and IDs (identity.go), so values are opaque.
-- KEYS: hash
-- ARGV: field, expected value, new value or '' to remove the field
-- Returns 1 if the field had the expected value, and otherwise 0.
local hash = KEYS[1]
local field, expected, value = unpack(ARGV)
if call('HGET', hash, field) ~= expected then
  return 0
end
call('HDEL', hash, field) -- first, because a server that is out of memory refuses a script that begins with HSET
if value ~= '' then
  call('HSET', hash, field, value)
end
return 1
