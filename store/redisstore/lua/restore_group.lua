-- Creates the Redis consumer group of a partition again after it was destroyed outside Rheo, for example with XGROUP DESTROY. Its pending list is lost,
-- and with it all leases and retries. The group's hash survives, and its field "floor" is the last saved committed offset. The group starts again there.
-- For example, with floor 40, it gets all events from 41 on, even those that it had finished. So delivery stays at-least-once.
--
-- KEYS: metadata, log, and the keys of the group (group_keys.lua)
-- ARGV: group
-- Returns 1 and the sequence after which the group starts, or 0 and 0 if the Redis consumer group exists.
--
-- Several processes can notice the loss at once, so the script must do nothing if the Redis consumer group exists.
-- loss.go calls it, and loss_test.go has its tests. group_state.lua lists the fields of the group's hash (group.state).
-- Includes: group_keys.lua

local group, meta = read_group(ARGV[1])
local log = group.log
local high, stored_first = unpack(call('HMGET', meta, 'high', 'first')) -- the partition's last and first sequence
if not high then
  return missing_key('LOSTMETA', meta)
end
local oldest = tonumber(stored_first or 1) -- the partition's first event since the last trim
local position = call('HGET', group.state, 'floor') -- events after the position are new to the group
if not position then
  return missing_key('LOSTGROUP', group.state)
end

local function has_redis_group()
  for _, info in ipairs(call('XINFO', 'GROUPS', log)) do
    if info[2] == group.name then -- the reply begins with "name" and its value
      return true
    end
  end
  return false
end

-- restore_kept is for trimmed events that are still in the log: trim.lua moves "first" past them, but keeps their entries if a group needs them.
-- For example, with floor 40, first 100 and cursor 80, the log may still have 45 and 70. Fetches read new events only from 100 on, so this function
-- makes the entries from 41 to 80 pending, apart from dead letters. Nobody knows any more which of them the group had finished.
-- The order of each key still holds: these events are due at once, and a fetch takes due events by sequence, before new ones (fetch_due_keys.lua).
local function restore_kept()
  local cursor = tonumber(call('HGET', group.state, 'cursor')) -- the highest sequence that the group has had
  local after, last = tonumber(position), min(oldest - 1, cursor)
  while after < last do
    local entries, sequences = call('XRANGE', log, after + 1, last, 'COUNT', PAGE), {}
    for _, entry in ipairs(entries) do
      after = sequence_of(entry[ID])
      local is_dead_letter = call('ZCOUNT', group.dead, after, after) > 0
      if not is_dead_letter then
        sequences[#sequences + 1] = after
      end
    end
    if #sequences > 0 then
      reopen_events(group, sequences)
      set_position(log, group.name, after)
      call('HSET', group.state, 'position', after, 'waits', AT_ONCE)
    end
    if #entries < PAGE then
      return
    end
  end
end

local has_log = call('EXISTS', log) == 1
if not has_log and tonumber(high) > 0 then
  return missing_key('LOSTLOG', log)
elseif has_log and has_redis_group() then
  return {0, 0}
end

call('XGROUP', 'CREATE', log, group.name, position, 'MKSTREAM')
set_position(log, group.name, position)
-- Nothing is pending, so no retry is due (waits), no lease expires (lapses), and no event is a possible poison message (suspects).
call('HSET', group.state, 'position', position, 'waits', NEVER, 'lapses', NEVER, 'suspects', NEVER)
restore_kept()
-- Dead letters after the position are delivered again, unless the partition no longer has their events.
call('ZREMRANGEBYSCORE', group.dead, max(position + 1, oldest), '+inf')
-- This deletes the keys that described the lost pending list, such as last errors. It leaves the new pending list alone, and restore_kept writes
-- none of these keys, so either may come first.
forget_all_pending(group)
return {1, tonumber(position)}
