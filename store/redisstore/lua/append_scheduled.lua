-- Moves scheduled events that are due into the log of a partition: all of them, or none. Appending and removing them is one atomic step, so an event
-- is appended once, even if several processes try. The caller passes the version of each event as it has read it. A replaced event has another one.
--
-- KEYS: those of append.lua, and the hash and the sorted set of the scheduled events (scheduled.lua)
-- ARGV: number of events; for each, its field in the hash and its version; and the arguments of append.lua
-- Returns what append.lua returns. If some events are gone or have another version, it changes nothing, and returns GONE and their indexes in the batch.
--
-- scheduled.lua has find_scheduled, member_of and remove_scheduled. The () makes the whole script append.lua the
-- function append. If its reply changes, is_in_log must, too.
-- Includes: scheduled.lua, append.lua()

local GONE = -1
local hash, by_time = KEYS[#KEYS - 1], KEYS[#KEYS]
local count = tonumber(ARGV[1])

-- is_in_log returns whether append has added the events or found them in the log. A third value in its reply means that a duplicate differs.
-- The caller passes no expected sequence, so append never replies that an expectation has failed.
local function is_in_log(reply)
  return not reply.err and #reply == 2
end

local fields, members, gone = {}, {}, {}
for i = 1, count do
  local field, version = ARGV[2 * i], ARGV[2 * i + 1]
  local value = find_scheduled(hash, field, version)
  if value then
    fields[#fields + 1] = field
    members[#members + 1] = member_of(field, value)
  else
    gone[#gone + 1] = i
  end
end
if #gone > 0 then
  return {GONE, gone}
end

local append_arguments = {}
for i = 2 * count + 2, #ARGV do
  append_arguments[#append_arguments + 1] = ARGV[i]
end
local reply = append(KEYS, append_arguments)
if is_in_log(reply) then
  remove_scheduled(hash, by_time, fields, members)
end
return reply
