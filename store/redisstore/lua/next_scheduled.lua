-- Finds when each partition's earliest scheduled event is due, so that a process knows when to append it
-- (schedule_list.go). Read-only.
-- KEYS: each partition's sorted set of scheduled events, whose members start with the due time (scheduled.lua)
-- ARGV: test clock or ''
-- Returns a list per partition: the current time in ms and, if an event is scheduled, its due time in µs.
-- Includes: scheduled.lua

local now = current_time(ARGV[1])
local reply = {}

local function read_due_time(by_time)
  local first_member = call('ZRANGE', by_time, 0, 0)[1]
  return tonumber(string.sub(first_member, 1, TIME_DIGITS))
end

-- search fills in the reply for KEYS[first] to KEYS[last]. Most partitions have no scheduled events, and therefore no
-- sorted set. To save commands, search counts the existing keys with one EXISTS, and bisects the range until either all
-- or none of its keys exist.
local function search(first, last)
  local existing = call('EXISTS', unpack(KEYS, first, last))
  if existing == 0 then
    for i = first, last do
      reply[i] = {now}
    end
  elseif existing == last - first + 1 then
    for i = first, last do
      reply[i] = {now, read_due_time(KEYS[i])}
    end
  else
    local middle = floor((first + last) / 2)
    search(first, middle)
    search(middle + 1, last)
  end
end

search(1, #KEYS)
return reply
