-- Moves due scheduled events into a partition's log. Appending and unscheduling them is one atomic step, so each event
-- is appended once even if several processes try. The caller passes the version that it read of each event, which
-- reveals whether the event has been replaced since.
--
-- KEYS: as for append.lua, then the hash and the sorted set of scheduled events (scheduled.lua)
-- ARGV: the number of events; each event's hash field and version; then the arguments of append.lua
-- Returns append.lua's reply. If any event was removed or replaced, the script changes nothing and returns GONE with
-- the batch indexes of those events.
--
-- The parentheses below include all of append.lua as the function append. If its reply changes, update is_in_log.
-- Includes: scheduled.lua, append.lua()

local GONE = -1
local hash, by_time = KEYS[#KEYS - 1], KEYS[#KEYS]
local count = tonumber(ARGV[1])

-- is_in_log reports whether append added the events or found them already in the log. A third value in the reply means
-- that a duplicate has different content. An expectation can't fail here, because the caller passes none.
local function is_in_log(reply)
  return reply ~= AGAIN and not reply.err and #reply == 2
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
