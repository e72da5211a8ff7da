-- Compare-and-swap on a hash field, for records.go and identity.go. Values are opaque.
-- KEYS: hash
-- ARGV: field, expected value, new value or '' to remove the field
-- Returns 1 if the field had the expected value, and 0 otherwise.
local hash = KEYS[1]
local field, expected, value = unpack(ARGV)
if call('HGET', hash, field) ~= expected then
  return 0
end
call('HDEL', hash, field) -- first, because an out-of-memory server refuses HSET as the first write
if value ~= '' then
  call('HSET', hash, field, value)
end
return 1
