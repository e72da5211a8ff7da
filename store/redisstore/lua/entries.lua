-- Helpers that read the timestamps and IDs of events from a partition's log, which is a Redis stream. Other files, too, split the
-- field e themselves. An entry is {Redis ID, fields}, as XRANGE returns it. Below, ID always means the event's ID. The fields are:
--
--   e   the event: timestamp in µs, ID, key, type, metadata and payload, with a zero byte between them. event.go writes it
--   mx  the latest timestamp up to this entry, if that is not the event's own
--   mi  the highest UUIDv7 up to this entry, if that is not the event's own ID
--
-- Timestamps and IDs can arrive out of order, but these two maximums never decrease, so a binary search can use them. For example, if the timestamps
-- are 10, 30 and 20, only the third entry has mx, which is 30. append.lua writes the fields. They are stored, so their format must not change.

local function timestamp_of(event)
  return string.match(event, '^-?%d+')
end

local function id_of(event)
  return string.match(event, '^-?%d+%z([^%z]*)')
end

-- uuid_time returns the time in a UUIDv7, in ms. It returns nil for all other IDs. That includes UUIDs in upper case, because
-- they do not sort like the others.
local function uuid_time(id)
  local LENGTH, VERSION_AT, DIGIT_7 = 36, 15, 55
  if #id ~= LENGTH or string.byte(id, VERSION_AT) ~= DIGIT_7 or string.find(id, '[^-0-9a-f]') then
    return nil
  end
  local first, second = string.match(id, '^(%x%x%x%x%x%x%x%x)%-(%x%x%x%x)%-%x%x%x%x%-%x%x%x%x%-%x+$')
  return first and tonumber(first .. second, 16)
end

-- fields_of returns the fields e, mx and mi of an entry, with nil for each that it lacks.
local function fields_of(entry)
  local fields = {}
  for i = 1, #entry[2], 2 do
    fields[entry[2][i]] = entry[2][i + 1]
  end
  return fields.e, fields.mx, fields.mi
end

-- timestamps_of returns the timestamp of an entry's event, and the latest timestamp up to this entry.
local function timestamps_of(entry)
  local event, latest = fields_of(entry)
  local own = event and timestamp_of(event)
  return own, latest or own
end

-- ids_of returns the ID of an entry's event, and the highest UUIDv7 up to this entry, or '' if there is none.
local function ids_of(entry)
  local event, _, highest = fields_of(entry)
  local own = event and id_of(event) or ''
  if highest then
    return own, highest
  end
  return own, uuid_time(own) and own or ''
end

-- is_before compares timestamps as text. They are in µs, and a Lua number cannot hold all of them exactly.
local function is_before(a, b)
  local MINUS = 45
  local negative_a, negative_b = string.byte(a) == MINUS, string.byte(b) == MINUS
  if negative_a ~= negative_b then
    return negative_a
  end
  if negative_a then -- the larger magnitude is earlier
    a, b = b, a
  end
  if #a ~= #b then
    return #a < #b
  end
  return a < b
end
