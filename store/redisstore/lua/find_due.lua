-- Polls all of a process's idle groups in one call (due.go), to find out where a fetch might return events. Read-only.
-- KEYS: metadata, log and the group's hash, for each partition of each group
-- ARGV: test clock; then the group's name and ID, for each partition of each group
-- Returns 1 for each partition that may have events for its group, and 0 for the others. A missing Redis key also gives
-- 1, so that the fetch reports the error.
--
-- A wrong 1 costs one fetch, but a wrong 0 leaves events waiting. If fetch.lua gains a new reason to deliver an event,
-- add it here and in may_fetch.lua.
-- Includes: group_state.lua, pending.lua

local now, server_now = current_time(ARGV[1])
require_master(KEYS[1]) -- on a demoted master, nothing would ever become due

local highs = {} -- metadata key → last sequence; cached because groups share partitions

-- is_any_due reports whether a retry is due or a lease has expired. The fields waits and lapses are only lower bounds,
-- so once either has passed, it checks the pending list. That scan is slow if many events are waiting, in which case it
-- returns true and leaves the work to a fetch.
local function is_any_due(log, group, waits, lapses)
  local next_expiry, has_parked = parse_lapses(lapses)
  if min(tonumber(waits), next_expiry) > now then
    return false
  elseif has_parked or has_many_waiting(log, group) then -- XPENDING lacks the due times of indexed events
    return true
  end
  local rows = redis.pcall('XPENDING', log, group, 'IDLE', TEN_YEARS + server_now - now, '-', '+', 1)
  return rows.err ~= nil or #rows > 0
end

local function may_have_events(meta, log, state, group, group_id)
  -- NEVER makes missing metadata look like new events.
  highs[meta] = highs[meta] or tonumber(call('HGET', meta, 'high') or NEVER)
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
  local must_report_suspects = tonumber(suspects or NEVER) <= now
  return has_new or has_waiting_for_key or must_report_suspects or is_any_due(log, group, waits, lapses)
end

local reply = {}
for i = 1, #KEYS / 3 do
  local meta, log, state = unpack(KEYS, 3 * i - 2, 3 * i)
  local group, group_id = ARGV[2 * i], ARGV[2 * i + 1]
  reply[i] = may_have_events(meta, log, state, group, group_id) and 1 or 0
end
return reply
