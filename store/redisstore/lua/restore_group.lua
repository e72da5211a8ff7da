-- Recreates a partition's Redis consumer group after it was destroyed outside Rheo, for example with XGROUP DESTROY.
-- The pending list is lost, and with it all leases and retries. The group's hash survives, however, so the group
-- restarts from its last saved committed offset ("floor"). With floor 40, every event from 41 onwards is redelivered,
-- even if it was finished, which keeps delivery at-least-once.
--
-- KEYS: metadata, log, the group's keys (group_keys.lua)
-- ARGV: group
-- Returns 1 and the sequence after which the group restarts, or 0 and 0 if the Redis consumer group exists.
--
-- Several processes can notice the loss at once (loss.go), so the script must do nothing if the Redis consumer group
-- exists. The tests are in loss_test.go.
-- Includes: group_keys.lua

local group, meta = read_group(ARGV[1])
local log = group.log
local high, stored_first = unpack(call('HMGET', meta, 'high', 'first'))
if not high then
  return missing_key('LOSTMETA', meta)
end
local oldest = tonumber(stored_first or 1) -- the first untrimmed event
local position = call('HGET', group.state, 'floor')
if not position then
  return missing_key('LOSTGROUP', group.state)
end

local function has_redis_group()
  for _, info in ipairs(call('XINFO', 'GROUPS', log)) do
    if info[2] == group.name then -- the reply starts with the pair "name", <name>
      return true
    end
  end
  return false
end

-- restore_kept reopens trimmed events whose entries were retained for a group (trim.lua). For example, with floor 40,
-- first 100 and cursor 80, the log may still contain 45 and 70. Fetches only read new events from 100 onwards, and
-- there is no record of which earlier ones the group had finished. All entries from 41 to 80 therefore become pending,
-- except for dead letters. Per-key ordering still holds, because these events are due at once, and a fetch takes due
-- events by sequence before any new ones.
local function restore_kept()
  local cursor = tonumber(call('HGET', group.state, 'cursor'))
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
-- The new pending list is empty, so fetches have nothing to scan for.
call('HSET', group.state, 'position', position, 'waits', NEVER, 'lapses', NEVER, 'suspects', NEVER)
restore_kept()
-- Dead letters after the position will be redelivered, unless their events have been trimmed.
call('ZREMRANGEBYSCORE', group.dead, max(position + 1, oldest), '+inf')
-- This removes only the keys that described the lost pending list, such as last errors. restore_kept writes none of
-- them, so the order of the two calls doesn't matter.
forget_all_pending(group)
return {1, tonumber(position)}
