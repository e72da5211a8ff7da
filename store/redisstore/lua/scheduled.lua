-- Helpers for scheduled events, which wait outside the log until they are due. An event key and a name identify such an event, so that it can be replaced
-- or cancelled. Its version tells it from a replacement. Each partition has two Redis keys for them:
--   hash     field: key NUL name. Value: sort key NUL event
--   by_time  sorted set of: sort key NUL size of the value NUL field. All scores are 0, so Redis sorts the members as text
-- The sort key is the due time in µs with TIME_DIGITS digits, and then the version. So the sorted set is in the order in which the events are due.
--
-- A script must change both Redis keys together. The formats are stored, and must match schedule.go and schedule_list.go.
-- storekit.ScheduledPlace makes the sort key, and MongoDB stores it, too.
local TIME_DIGITS = 18 -- as placeDigits in storekit/schedule.go

local function sort_key_of(value)
  return string.sub(value, 1, string.find(value, '\0', 1, true) - 1)
end

-- member_of includes the size, so that a listing can keep to its limit in bytes before it reads the events.
local function member_of(field, value)
  return sort_key_of(value) .. '\0' .. #value .. '\0' .. field
end

-- find_scheduled returns the value of a field if the event has this version, and otherwise nil. The version '' matches all.
local function find_scheduled(hash, field, version)
  local value = call('HGET', hash, field)
  if not value then
    return nil
  end
  local matches = version == '' or version == string.sub(sort_key_of(value), TIME_DIGITS + 1)
  return matches and value or nil
end

local function remove_scheduled(hash, by_time, fields, members)
  call_in_pages('HDEL', hash, fields)
  call_in_pages('ZREM', by_time, members)
end
