-- Stores scheduled events in a partition, and replaces those with the same key and name.
-- KEYS: metadata, hash and sorted set of the scheduled events
-- ARGV: for each event, its field and its value in the hash
local meta, hash, by_time = KEYS[1], KEYS[2], KEYS[3]
if call('EXISTS', meta) == 0 then
  return missing_key('LOSTMETA', meta)
end
for i = 1, #ARGV, 2 do
  local name, value = ARGV[i], ARGV[i + 1]
  local old = call('HGET', hash, name)
  call('HSET', hash, name, value) -- first, so that a server that is out of memory refuses the whole script
  if old then
    call('ZREM', by_time, member_of(name, old))
  end
  call('ZADD', by_time, 0, member_of(name, value))
end
return 1
