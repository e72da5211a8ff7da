-- Finds out for which groups a fetch may find events. It changes nothing. If a Redis key is missing, it says yes, so that the fetch returns the error.
-- KEYS: metadata, log and the group's hash, for each partition of each group
-- ARGV: time in tests; and for each partition of each group, the name and the ID of the group
-- Returns for each partition of each group 1 if it may have events, and otherwise 0.
--
-- One call serves all idle groups of a process (due.go). A wrong 1 costs one fetch, but a wrong 0 leaves events
-- waiting. So if fetch.lua gets a new reason to deliver an event, add it here and in may_fetch.lua. group_state.lua
-- lists the fields of the group's hash.
-- Includes: group_state.lua, pending.lua

local now, server_now = current_time(ARGV[1]) -- in ms; they differ only in tests
require_master(KEYS[1]) -- on a former master, nothing would ever be due

local highs = {} -- the last sequence by the key of the metadata, because groups share partitions

-- is_any_due returns whether a retry is due or a lease has expired. The fields waits and lapses are lower bounds for these two, so it then asks the
-- pending list. Redis has no due times, so pending.lua backdates each entry to have been idle for TEN_YEARS when it is due.
-- If many events wait, that scan is slow, so it returns true and leaves it to a fetch.
local function is_any_due(log, group, waits, lapses)
  local next_expiry, has_parked = parse_lapses(lapses)
  if min(tonumber(waits), next_expiry) > now then
    return false
  elseif has_parked or has_many_waiting(log, group) then -- parked events have their due times in a separate index (lanes.lua)
    return true
  end
  local rows = redis.pcall('XPENDING', log, group, 'IDLE', TEN_YEARS + server_now - now, '-', '+', 1)
  return rows.err ~= nil or #rows > 0
end

local function may_have_events(meta, log, state, group, group_id)
  highs[meta] = highs[meta] or tonumber(call('HGET', meta, 'high') or NEVER) -- NEVER makes a missing hash look like new events
  local position, waits, lapses, suspects, behind, paused_until, id = unpack(
    call('HMGET', state, 'position', 'waits', 'lapses', 'suspects', 'behind', 'paused_until', 'id'))
  local was_created_again = id and id ~= group_id
  if was_created_again then
    return true
  elseif is_paused(paused_until, now) then
    return false
  end
  local has_new = not position or tonumber(position) < highs[meta]
  local has_waiting_for_key = behind == '1'
  local must_report_suspects = tonumber(suspects or NEVER) <= now -- possible poison messages
  return has_new or has_waiting_for_key or must_report_suspects or is_any_due(log, group, waits, lapses)
end

local reply = {}
for i = 1, #KEYS / 3 do
  local meta, log, state = unpack(KEYS, 3 * i - 2, 3 * i)
  local group, group_id = ARGV[2 * i], ARGV[2 * i + 1]
  reply[i] = may_have_events(meta, log, state, group, group_id) and 1 or 0
end
return reply
