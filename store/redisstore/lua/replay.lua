-- Redelivers ranges of one partition to a group, with attempts reset: either all the events, or only the dead letters.
-- KEYS: metadata, log, the group's keys (group_keys.lua)
-- ARGV: group; 1 for dead letters only; test clock or ''; the lock's token, or 0; store.LockMargin in ms; the first and
--       last sequence of each range, in ascending order
-- Returns the number of events to be redelivered, and the bounds of what is left for the next call (repair.go). The
-- script works backwards, so the lower bound is always 1.
--
-- There are two ways to replay, and storetest's "replay" tests check both. Suppose that the group's position is 100:
--   - To replay 51 to 100, rewind moves the position back to 50, which costs nothing per event. The cursor stays at
--     100.
--   - A replay of 51 to 60 must not redeliver 61 to 100, so reopen adds those ten events to the pending list instead.
--
-- No event after the position may be pending, or it would be delivered twice: once as pending and once as new. Both
-- ways must also clear the events' dead letters, last errors, strikes and lane entries.
-- Includes: group_keys.lua, group_state.lua, lanes.lua

local MAX_CHANGED = 2000 -- pending rows added or removed per call, to avoid blocking the server (TestLargeReplay)
local FIRST_RANGE = 6

local group, meta = read_group(ARGV[1])
local dead_only = ARGV[2] == '1'
local stored_high, stored_first = unpack(call('HMGET', meta, 'high', 'first'))
if not stored_high then
  return missing_key('LOSTMETA', meta)
end
local stored_position, stored_cursor, ranks = unpack(call('HMGET', group.state, 'position', 'cursor', 'ranks'))
if not stored_position then
  return missing_key('LOSTGROUP', group.state)
end
if ARGV[4] ~= '0' then
  local holder, locked_until = unpack(call('HMGET', group.state, 'lock_token', 'locked_until'))
  if holder ~= ARGV[4] or not is_paused(locked_until, current_time(ARGV[3]) + ARGV[5]) then
    return redis.error_reply('LOCKLOST the lock has expired')
  end
end
local oldest = tonumber(stored_first or 1)
local last_had = min(tonumber(stored_cursor), tonumber(stored_high)) -- the last event that can be replayed
local lanes = lanes_of(ranks, group.lane_keys) -- the index of waiting events, or nil (lanes.lua)

-- new_replay returns the script's only mutable state.
local function new_replay()
  return {
    position = tonumber(stored_position),
    count = 0,    -- events that will be redelivered
    reopened = 0, -- how many of those were added to the pending list
  }
end

-- find_rewind_start returns how far back this call can rewind. That is "first", unless more than MAX_CHANGED events are
-- pending from there on.
local function find_rewind_start(first)
  if #call('XPENDING', group.log, group.name, first, '+', MAX_CHANGED + 1) <= MAX_CHANGED then
    return first
  end
  local _, _, last_pending_id = unpack(call('XPENDING', group.log, group.name))
  return sequence_of(last_pending_id) - MAX_CHANGED + 1
end

-- rewind makes all events from first onwards new again. If it has to leave the earlier ones to another call, it returns
-- the lowest sequence that it handled.
local function rewind(replay, first, last)
  if first > replay.position then -- an earlier replay already made these events new
    replay.count = replay.count + last - first + 1
    return nil
  end
  local from = find_rewind_start(first)
  replay.count = replay.count + last - from + 1
  if from <= replay.position then
    local sequences = list_pending(group, from, '+', PAGE)
    while #sequences > 0 do
      remove_pending(group.log, group.name, sequences)
      change_lanes(lanes, sequences)
      forget_failures(group, sequences)
      sequences = list_pending(group, from, '+', PAGE)
    end
    call('ZREMRANGEBYSCORE', group.dead, from, '+inf')
    replay.position = from - 1
    set_position(group.log, group.name, replay.position)
  end
  return from > first and from or nil
end

-- list_last returns up to count events to replay from the end of a range, in descending order.
local function list_last(first, last, count)
  local sequences = {}
  if dead_only then
    for i, letter in ipairs(call('ZREVRANGEBYSCORE', group.dead, last, first, 'LIMIT', 0, count)) do
      sequences[i] = tonumber(string.match(letter, '^%d+')) -- a dead letter starts with its sequence
    end
  else
    for sequence = last, max(first, last - count + 1), -1 do
      sequences[#sequences + 1] = sequence
    end
  end
  return sequences
end

-- reopen makes a range's events pending and due at once. If it has to leave the earlier ones to another call, it
-- returns the lowest sequence that it handled.
local function reopen(replay, first, last)
  local sequences = list_last(first, last, MAX_CHANGED - replay.reopened)
  if #sequences == 0 then
    return nil
  end
  for_each_page(sequences, function(page)
    reopen_events(group, page)
    change_lanes(lanes, page)
    forget_failures(group, page)
  end)
  local highest, lowest = sequences[1], sequences[#sequences]
  call('ZREMRANGEBYSCORE', group.dead, lowest, highest)
  replay.count = replay.count + #sequences
  replay.reopened = replay.reopened + #sequences
  return replay.reopened == MAX_CHANGED and lowest or nil
end

-- list_ranges returns the {first, last} of each range, in descending order. A rewind must not reach the trimmed entries
-- before "oldest", which remain only because some group needs them (trim.lua). A range that starts earlier is therefore
-- split at "oldest". Its first part goes to reopen, clipped to lie between the group's first pending event and its
-- position.
local function list_ranges(position)
  local first_kept = list_pending(group, '-', oldest - 1, 1)[1] or oldest
  local ranges = {}
  for i = #ARGV - 1, FIRST_RANGE, -2 do
    local first, last = tonumber(ARGV[i]), min(tonumber(ARGV[i + 1]), last_had)
    if dead_only or first >= oldest then
      table.insert(ranges, {first, last})
    else
      table.insert(ranges, {oldest, last})
      table.insert(ranges, {max(first, first_kept), min(last, oldest - 1, position)})
    end
  end
  return ranges
end

-- replay_ranges returns the sequence from which onwards all ranges have been handled.
local function replay_ranges(replay)
  for _, range in ipairs(list_ranges(replay.position)) do
    local first, last = unpack(range)
    if first <= last then
      -- A rewind redelivers everything up to the position, so the range must reach that far. If a seek has set the
      -- position to 200 while the partition ends at 100, no range qualifies. That is intended, since a rewind would
      -- also deliver the future events 101 to 200, which the group must skip.
      local can_rewind = not dead_only and first >= oldest and last >= replay.position
      local replay_range = can_rewind and rewind or reopen
      local stopped_at = replay_range(replay, first, last)
      if stopped_at then
        return stopped_at
      end
    end
  end
  return tonumber(ARGV[FIRST_RANGE])
end

local replay = new_replay()
local first_done = replay_ranges(replay)
if replay.count > 0 then
  call('UNLINK', group.batches) -- otherwise settle.lua would accept a replayed event's old lease unchecked
  call('HSET', group.state, 'position', replay.position, 'floor', find_frontier(group.log, group.name, replay.position))
end
if not dead_only then -- the replay assumes that unread events will get the current filter
  call('HINCRBY', group.state, 'fence', 1) -- fetches in progress must reapply the filter (fetch_selected.lua)
end
if replay.reopened > 0 or lanes then -- reopened events are due, and a rewind may have unblocked a key
  request_scan(group)
end
return {replay.count, 1, first_done - 1}
