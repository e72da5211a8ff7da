-- Helpers that read timestamps and event IDs from log entries. An entry is {Redis ID, fields}, as XRANGE returns it,
-- and append.lua writes these fields:
--
--   e   the event: timestamp in µs, ID, key, type, metadata and payload, separated by zero bytes (event.go)
--   mx  the latest timestamp up to this entry; omitted if that is the event's own
--   mi  the highest UUIDv7 up to this entry; omitted if that is the event's own ID
--
-- Timestamps and IDs can arrive out of order, but these running maximums never decrease, so they allow a binary search.
-- For example, with the timestamps 10, 30 and 20, only the third entry has mx, which is 30.
--
-- The format is stored, so it must not change. Several other files also parse the field e.

local function timestamp_of(event)
  return string.match(event, '^-?%d+')
end

local function id_of(event)
  return string.match(event, '^-?%d+%z([^%z]*)')
end

-- uuid_time returns a UUIDv7's time in ms, or nil for any other ID. Uppercase UUIDs are excluded, because they sort
-- differently from lowercase ones.
local function uuid_time(id)
  local LENGTH, VERSION_AT, DIGIT_7 = 36, 15, 55
  if #id ~= LENGTH or string.byte(id, VERSION_AT) ~= DIGIT_7 or string.find(id, '[^-0-9a-f]') then
    return nil
  end
  local first, second = string.match(id, '^(%x%x%x%x%x%x%x%x)%-(%x%x%x%x)%-%x%x%x%x%-%x%x%x%x%-%x+$')
  return first and tonumber(first .. second, 16)
end

-- fields_of returns an entry's fields e, mx and mi, any of which may be nil.
local function fields_of(entry)
  local fields = {}
  for i = 1, #entry[2], 2 do
    fields[entry[2][i]] = entry[2][i + 1]
  end
  return fields.e, fields.mx, fields.mi
end

-- timestamps_of returns an entry's own timestamp, and the latest timestamp up to that entry.
local function timestamps_of(entry)
  local event, latest = fields_of(entry)
  local own = event and timestamp_of(event)
  return own, latest or own
end

-- ids_of returns an entry's event ID, and the highest UUIDv7 up to that entry ('' if there is none).
local function ids_of(entry)
  local event, _, highest = fields_of(entry)
  local own = event and id_of(event) or ''
  if highest then
    return own, highest
  end
  return own, uuid_time(own) and own or ''
end

-- is_before compares two timestamps as strings, because a Lua number can't represent every µs timestamp exactly.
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
