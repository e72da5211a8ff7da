-- Reports whether a fetch may find events in a partition, so that an idle consumer can skip the costly fetch script. It changes nothing, and reads only
-- two hashes. group_state.lua lists the fields of the group's. TestIdlePartitionsShareARoundTrip needs it.
-- KEYS: metadata, the group's hash
-- ARGV: the time of a test's clock or '', 1 if the fetch asks for a suspect (a possible poison message, which is fetched alone)
-- Returns MAY_FETCH, or else the position of the group: the sequence after which events are new.
--
-- A wrong yes costs one fetch, but a wrong no leaves events waiting. So if fetch.lua gets a new reason to deliver an
-- event, add it here and in find_due.lua.
-- Includes: group_state.lua

local MAY_FETCH = -1
local meta, state = unpack(KEYS)
local test_time, wants_suspect = ARGV[1], ARGV[2] == '1'

local high = call('HGET', meta, 'high') -- the last sequence of the partition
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

local next_retry, next_expiry = tonumber(waits), parse_lapses(lapses) -- no retry is due, and no lease expires, before these times
local next_suspect_report = tonumber(suspects or NEVER) -- when an ordinary fetch next tells its consumer that there are suspects; NEVER if none
local may_fetch
if wants_suspect then -- such a fetch need not wait for the time of the report, and an expired lease may make a new suspect
  may_fetch = next_suspect_report < NEVER or next_expiry <= now
else
  local has_new = position < tonumber(high)
  local is_due = min(next_retry, next_expiry, next_suspect_report) <= now
  -- Events may wait for earlier ones of their partition (ordered) or of their key (behind). The hashes do not say when that wait ends.
  local may_wait_for_others = ordered == '1' or behind == '1'
  may_fetch = has_new or is_due or may_wait_for_others
end
return may_fetch and MAY_FETCH or position
