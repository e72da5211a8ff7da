-- Stores scheduled events for a partition, where they wait outside the log until they are due. An event replaces any
-- earlier one with the same key and name.
-- KEYS: metadata, the hash and the sorted set of scheduled events (scheduled.lua)
-- ARGV: each event's hash field and value
--
-- The sorted set indexes the hash by due time, and must have exactly one member per field.
-- Includes: scheduled.lua

local meta, hash, by_time = KEYS[1], KEYS[2], KEYS[3]
if call('EXISTS', meta) == 0 then
  return missing_key('LOSTMETA', meta)
end
for i = 1, #ARGV, 2 do
  local field, value = ARGV[i], ARGV[i + 1]
  local old_value = call('HGET', hash, field)
  call('HSET', hash, field, value) -- first, so that an out-of-memory server refuses the whole script
  if old_value then
    call('ZREM', by_time, member_of(field, old_value))
  end
  call('ZADD', by_time, 0, member_of(field, value))
end
return 1
