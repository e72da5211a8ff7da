-- Cancels scheduled events in a partition. If a version is given, an event that was replaced after the caller read it
-- is left alone.
-- KEYS: metadata, the hash and the sorted set of scheduled events (scheduled.lua)
-- ARGV: each event's hash field, and its version or ''
-- Returns the IDs of the removed events.
-- Includes: scheduled.lua

local hash, by_time = KEYS[2], KEYS[3]

-- event_id_of extracts the ID from a hash value, which starts with the sort key, the timestamp and the ID, each
-- followed by a zero byte.
local function event_id_of(value)
  return string.match(value, '^[^%z]*%z[^%z]*%z([^%z]*)')
end

local fields, members, ids = {}, {}, {}
for i = 1, #ARGV, 2 do
  local field, version = ARGV[i], ARGV[i + 1]
  local value = find_scheduled(hash, field, version)
  if value then
    fields[#fields + 1] = field
    members[#members + 1] = member_of(field, value)
    ids[#ids + 1] = event_id_of(value)
  end
end
remove_scheduled(hash, by_time, fields, members)
return ids
