-- Removes scheduled events from a partition.
-- KEYS: metadata, hash and sorted set of the scheduled events
-- ARGV: for each event, its field in the hash, and its version or ''
-- Returns the IDs of the events that it has removed.
local hash, by_time = KEYS[2], KEYS[3]
local names, members, ids = {}, {}, {}
for i = 1, #ARGV, 2 do
  local value = find_scheduled(hash, ARGV[i], ARGV[i + 1])
  if value then
    local n = #ids + 1
    names[n], members[n], ids[n] = ARGV[i], member_of(ARGV[i], value), string.match(value, '^[^%z]*%z[^%z]*%z([^%z]*)')
  end
end
remove_scheduled(hash, by_time, names, members)
return ids
