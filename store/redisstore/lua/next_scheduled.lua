-- Finds out when the first scheduled event of each partition is due, so that a process knows when to move it into the log (schedule_list.go). It only reads.
-- KEYS: for each partition, the sorted set of its scheduled events. A member begins with the due time, and the first is the earliest (scheduled.lua)
-- ARGV: the clock of a test, or ''
-- Returns for each partition a list: the present time in ms, and the due time in µs if there is an event.
-- Includes: scheduled.lua

local now = current_time(ARGV[1])
local reply = {}

local function read_due_time(by_time)
  local first_member = call('ZRANGE', by_time, 0, 0)[1]
  return tonumber(string.sub(first_member, 1, TIME_DIGITS))
end

-- search fills the reply for KEYS[first] to KEYS[last]. Most partitions have no scheduled events, and Redis removes an empty set. So it counts the keys
-- that exist with one command, and halves the range until all or none do.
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
