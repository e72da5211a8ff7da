-- Reports whether a fetch might find events in a partition, so that an idle consumer can skip the expensive fetch
-- script (TestIdlePartitionsShareARoundTrip). It only reads two hashes.
-- KEYS: metadata, the group's hash (group_state.lua)
-- ARGV: test clock or '', 1 if the fetch wants a suspect (a possible poison message)
-- Returns MAY_FETCH, or else the group's position.
--
-- A wrong yes costs one fetch, but a wrong no leaves events waiting. If fetch.lua gains a new reason to deliver an
-- event, add it here and in find_due.lua.
-- Includes: group_state.lua

local MAY_FETCH = -1
local meta, state = unpack(KEYS)
local test_time, wants_suspect = ARGV[1], ARGV[2] == '1'

local high = call('HGET', meta, 'high')
if not high then
  return missing_key('LOSTMETA', meta)
end
local stored_position, waits, lapses, ordered, suspects, behind, paused_until = unpack(
  call('HMGET', state, 'position', 'waits', 'lapses', 'ordered', 'suspects', 'behind', 'paused_until'))
if not stored_position then
  return missing_key('LOSTGROUP', state)
end
local position = tonumber(stored_position)
local now = current_time(test_time)
if is_paused(paused_until, now) then
  return position
end

-- These are lower bounds: no retry is due, and no lease expires, before them.
local next_retry, next_expiry = tonumber(waits), parse_lapses(lapses)
local next_suspect_report = tonumber(suspects or NEVER) -- NEVER if there are no suspects
local may_fetch
if wants_suspect then -- only existing suspects matter, and expired leases, which may become suspects
  may_fetch = next_suspect_report < NEVER or next_expiry <= now
else
  local has_new = position < tonumber(high)
  local is_due = min(next_retry, next_expiry, next_suspect_report) <= now
  -- Events may be waiting for earlier ones in their partition (ordered) or with their key (behind), and the hashes
  -- don't say when that wait will end.
  local may_wait_for_others = ordered == '1' or behind == '1'
  may_fetch = has_new or is_due or may_wait_for_others
end
return may_fetch and MAY_FETCH or position
