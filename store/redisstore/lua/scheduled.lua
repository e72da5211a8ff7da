-- What the scripts for scheduled events share. Each partition has two keys for them:
--   a hash        key NUL name -> place NUL event
--   a sorted set  place NUL size NUL key NUL name, all with the score 0
-- The place is the due time in µs with 18 digits, and then the version. So the sorted set is in the order in which the events are due.
local TIME_DIGITS = 18

local function place_of(value)
  return string.sub(value, 1, string.find(value, '\0', 1, true) - 1)
end

local function member_of(name, value)
  return place_of(value) .. '\0' .. #value .. '\0' .. name
end

-- find_scheduled returns the value of the event with this key and name, if it has the version or that is ''.
local function find_scheduled(hash, name, version)
  local value = call('HGET', hash, name)
  return value and (version == '' or string.sub(place_of(value), TIME_DIGITS + 1) == version) and value
end

local function remove_scheduled(hash, by_time, names, members)
  for_each_page(names, function(page)
    call('HDEL', hash, unpack(page))
  end)
  for_each_page(members, function(page)
    call('ZREM', by_time, unpack(page))
  end)
end
