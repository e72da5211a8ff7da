-- Moves a group to a position in one partition, and forgets all leases and attempts. After a seek to 50, the next event is 51, and dead letters after 50
-- are gone. The script destroys the Redis consumer group, creates it again, and removes the keys that describe its pending (unfinished) events.
-- KEYS: metadata, log, and the keys of the group (group_keys.lua)
-- ARGV: group, position, maximum of attempts, ordering, the time of a test's clock or '', 1 to create the group if it does not exist, limits as JSON.
--       Attempts, ordering and limits are settings for a new group. An existing group keeps its own.
-- Returns 1, or AGAIN if it must be called again. Destroying a long pending list would block the server, so each call first removes a part (move_partly).
--
-- If the log was trimmed past the wanted position, the group continues with its first event. The pending events between the two stay pending:
-- trim.lua has kept their entries, and they could not come again as new events.
--
-- The process can die between two calls, so each must leave a group that skips no event after the wanted position; see
-- TestInterruptedSeek. Keep the fields that move_wholly writes in line with create_group.lua. group_state.lua explains
-- them. A group that this script creates lacks "id" and "filter", which readers must allow.
-- Includes: group_start.lua, group_keys.lua, lanes.lua, destroy.lua

local name, wanted, new_attempts, new_order, test_time, may_create, new_limits = unpack(ARGV)
local group, meta = read_group(name)
local log = group.log
local position = start_of(meta, wanted) -- wanted, unless the log was trimmed past it: with wanted 50 and the first event 81, it is 80
if not position then
  return missing_key('LOSTMETA', meta)
end
local stored_attempts, stored_order, ranks = unpack(call('HMGET', group.state, 'attempts', 'ordered', 'ranks'))
local exists = stored_attempts ~= false
if not exists and may_create ~= '1' then
  return missing_key('LOSTGROUP', group.state)
end

-- move_back makes up to PAGE pending events new again, the last ones, with all that follow them. It returns their sequences.
local function move_back(last_pending)
  -- Pending events can be far apart, so it doubles the range as long as that has at most PAGE of them. The loop ends, because the list has more.
  local width = PAGE
  while #list_pending(group, max(1, last_pending - 2 * width + 1), last_pending, PAGE + 1) <= PAGE do
    width = 2 * width
  end
  local after = format_integer(max(last_pending - width, tonumber(position)))
  call('ZREMRANGEBYSCORE', group.dead, '(' .. after, '+inf') -- first, because a server that is out of memory refuses a script that begins with HSET
  call('HSET', group.state, 'position', after, 'cursor', after)
  set_position(log, name, after)
  return list_pending(group, after + 1, last_pending, PAGE)
end

-- move_partly does to PAGE pending events what the whole move does: it finishes those up to the wanted position, or else makes later ones new again.
-- Fetches would make those new events pending again, so the field "seeks_until" pauses them.
local function move_partly(last_pending)
  local STEP_TIMEOUT = 10000 -- ms after which fetches go on if the seeking process has died
  local sequences = list_pending(group, '-', wanted, PAGE)
  if #sequences == 0 then
    sequences = move_back(last_pending)
  end
  remove_pending(log, name, sequences)
  change_lanes(lanes_of(ranks, group.lane_keys), sequences) -- removes them from the index of a large backlog, which exists if ranks is set
  forget_failures(group, sequences)
  call('UNLINK', group.batches) -- a shortcut by which settle.lua acknowledges leases without reading the pending list; old leases must fail now
  local until_micros = 1000 * (current_time(test_time) + STEP_TIMEOUT)
  call('HSET', group.state, 'waits', AT_ONCE, 'seeks_until', format_integer(until_micros))
end

-- can_shorten returns whether the move removes any pending event. It does not if all are among those of list_kept.
local function can_shorten(last_pending)
  return last_pending > tonumber(position) or #list_pending(group, '-', wanted, 1) > 0
end

-- list_kept returns the pending events that the move leaves pending.
local function list_kept()
  local trimmed = tonumber(position) - tonumber(wanted)
  if trimmed <= 0 then
    return {}
  end
  return sequences_of(redis.pcall('XPENDING', log, name, wanted + 1, position, trimmed)) -- none if the Redis group does not exist
end

-- move_wholly creates the Redis consumer group anew, with only the kept events pending.
local function move_wholly(kept)
  call('XGROUP', 'CREATE', log, name, position, 'MKSTREAM')
  set_position(log, name, position)
  reopen_events(group, kept)
  local frontier, next_retry = position, NEVER -- the committed offset, and when a retry is due first
  if #kept > 0 then
    frontier, next_retry = kept[1] - 1, AT_ONCE
  end
  call('HSET', group.state, 'position', position, 'cursor', position, 'floor', frontier,
    'waits', next_retry, 'lapses', NEVER, 'suspects', NEVER, 'sweep', AT_ONCE,
    'attempts', stored_attempts or new_attempts, 'ordered', stored_order or new_order, -- the stored ones may be newer than the arguments
    'missed', 0)
  if not exists then
    call('HSET', group.state, 'limits', new_limits)
  end
  call('HDEL', group.state, 'seeks_until')
  call('HINCRBY', group.state, 'fence', 1)
  local now = current_time(test_time)
  call('HSETNX', group.state, 'seen', now) -- a group that this call has created is idle from now on
  call('ZREMRANGEBYSCORE', group.dead, '(' .. position, '+inf')
  forget_all_pending(group)
end

local long_end = exists and find_long_end(log, name) -- the last pending sequence, if the list is long
if long_end and can_shorten(long_end) then
  move_partly(long_end)
  return AGAIN
end
local kept = list_kept()
if call('EXISTS', log) == 1 then
  call('XGROUP', 'DESTROY', log, name)
elseif tonumber(call('HGET', meta, 'high')) > 0 then
  return missing_key('LOSTLOG', log)
end
move_wholly(kept)
return 1
