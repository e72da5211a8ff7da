-- Helpers for scheduled events, which wait outside the log until they are due. A scheduled event is identified by its
-- key and name, so that it can be replaced or cancelled, and its version distinguishes it from a replacement. Each
-- partition has two Redis keys for these events, which must always change together:
--   hash     key NUL name → sort key NUL event
--   by_time  sorted set of: sort key NUL size of the hash value NUL hash field; all scores are 0
--
-- The sort key is the due time in µs, padded to TIME_DIGITS digits, followed by the version, so by_time sorts by due
-- time. The formats are stored, and must match schedule.go and schedule_list.go. The sort key comes from
-- storeparts.ScheduledPlace, which the MongoDB store also uses.
local TIME_DIGITS = 18 -- must match placeDigits in storeparts/schedule.go

local function sort_key_of(value)
  return string.sub(value, 1, string.find(value, '\0', 1, true) - 1)
end

-- member_of returns an event's member in by_time. The member includes the size, so that a listing can apply its byte
-- limit before reading the events.
local function member_of(field, value)
  return sort_key_of(value) .. '\0' .. #value .. '\0' .. field
end

-- find_scheduled returns an event's hash value, or nil if the event is missing or has a different version. An empty
-- version matches any.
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
