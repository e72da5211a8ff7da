-- Moves a group to a position in one partition, discarding all leases and attempts. After a seek to 50, the next event
-- is 51, and the dead letters after 50 are gone. The script does this by destroying and recreating the Redis consumer
-- group.
-- KEYS: metadata, log, the group's keys (group_keys.lua)
-- ARGV: group, position, max attempts, ordering, test clock or '', 1 to create the group if it is missing, limits as
--       JSON. Attempts, ordering and limits apply only to a new group.
-- Returns 1, or AGAIN if the pending list is still too long to destroy (destroy.lua).
--
-- If the log was trimmed past the wanted position, the group continues at the first untrimmed event. Pending events
-- between those two points stay pending, because trim.lua retained their entries but they can't be read as new events.
--
-- The process can die between two calls, so no call may leave the group in a state that skips an event after the wanted
-- position (TestInterruptedSeek). Keep the fields that move_wholly writes in line with create_group.lua. A group
-- created here has no "id" or "filter" field, which readers must tolerate.
-- Includes: group_start.lua, group_keys.lua, lanes.lua, destroy.lua

local name, wanted, new_attempts, new_order, test_time, may_create, new_limits = unpack(ARGV)
local group, meta = read_group(name)
local log = group.log
local position = start_of(meta, wanted)
if not position then
  return missing_key('LOSTMETA', meta)
end
local stored_attempts, stored_order, ranks = unpack(call('HMGET', group.state, 'attempts', 'ordered', 'ranks'))
local exists = stored_attempts ~= false
if not exists and may_create ~= '1' then
  return missing_key('LOSTGROUP', group.state)
end

-- move_back rewinds the position just far enough to make up to PAGE of the last pending events new again, and returns
-- their sequences.
local function move_back(last_pending)
  -- Pending events can be far apart, so keep doubling the range while it contains at most PAGE of them. The loop ends
  -- because the whole list is longer than that.
  local width = PAGE
  while #list_pending(group, max(1, last_pending - 2 * width + 1), last_pending, PAGE + 1) <= PAGE do
    width = 2 * width
  end
  local after = format_integer(max(last_pending - width, tonumber(position)))
  -- This comes first, because an out-of-memory server refuses HSET as a script's first write.
  call('ZREMRANGEBYSCORE', group.dead, '(' .. after, '+inf')
  call('HSET', group.state, 'position', after, 'cursor', after)
  set_position(log, name, after)
  return list_pending(group, after + 1, last_pending, PAGE)
end

-- move_partly shortens the pending list by up to PAGE events, treating them as the complete seek would. It finishes
-- events up to the wanted position or, if there are none, makes later events new again. Fetches would make those new
-- events pending again, so it pauses fetching through the field "seeks_until".
local function move_partly(last_pending)
  local STEP_TIMEOUT = 10000 -- ms until fetches resume if the seeking process has died
  local sequences = list_pending(group, '-', wanted, PAGE)
  if #sequences == 0 then
    sequences = move_back(last_pending)
  end
  remove_pending(log, name, sequences)
  change_lanes(lanes_of(ranks, group.lane_keys), sequences)
  forget_failures(group, sequences)
  call('UNLINK', group.batches) -- otherwise settle.lua would accept the old leases unchecked
  local until_micros = 1000 * (current_time(test_time) + STEP_TIMEOUT)
  call('HSET', group.state, 'waits', AT_ONCE, 'seeks_until', format_integer(until_micros))
end

-- can_shorten reports whether the seek removes any pending events, as opposed to keeping them all (see list_kept).
local function can_shorten(last_pending)
  return last_pending > tonumber(position) or #list_pending(group, '-', wanted, 1) > 0
end

-- list_kept returns the events that stay pending: those after the wanted position that were trimmed but retained.
local function list_kept()
  local trimmed = tonumber(position) - tonumber(wanted)
  if trimmed <= 0 then
    return {}
  end
  -- This list is empty if the Redis consumer group doesn't exist.
  return sequences_of(redis.pcall('XPENDING', log, name, wanted + 1, position, trimmed))
end

-- move_wholly recreates the Redis consumer group, with only the kept events pending.
local function move_wholly(kept)
  call('XGROUP', 'CREATE', log, name, position, 'MKSTREAM')
  set_position(log, name, position)
  reopen_events(group, kept)
  local frontier, next_retry = position, NEVER
  if #kept > 0 then
    frontier, next_retry = kept[1] - 1, AT_ONCE
  end
  call('HSET', group.state, 'position', position, 'cursor', position, 'floor', frontier,
    'waits', next_retry, 'lapses', NEVER, 'suspects', NEVER, 'sweep', AT_ONCE,
    -- Prefer the stored settings, which may be newer than the arguments.
    'attempts', stored_attempts or new_attempts, 'ordered', stored_order or new_order,
    'missed', 0)
  if not exists then
    call('HSET', group.state, 'limits', new_limits)
  end
  call('HDEL', group.state, 'seeks_until')
  call('HINCRBY', group.state, 'fence', 1)
  local now = current_time(test_time)
  call('HSETNX', group.state, 'seen', now) -- a newly created group counts as idle from now
  call('ZREMRANGEBYSCORE', group.dead, '(' .. position, '+inf')
  forget_all_pending(group)
end

local long_end = exists and find_long_end(log, name) -- the last pending sequence, if the list is too long to destroy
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
