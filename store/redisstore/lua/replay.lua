-- Delivers events of one partition to a group again, with their attempts reset: all events in some ranges, or only the dead letters among them.
-- KEYS: metadata, log, and the keys of the group (group_keys.lua)
-- ARGV: group; 1 for dead letters only; and the first and last sequence of each range, in order
-- Returns how many events will come again, and the first and last sequence left for the next call (repair.go). A call works backwards, so the first is 1.
--
-- The group's position is its last-delivered-id in Redis: later events come as new ones. Its cursor is the highest sequence that it has reached.
-- There are two ways to replay.
-- At position 100, a replay of 51 to 100 calls rewind, which moves the position back to 50 and costs nothing for each event. The cursor stays 100.
-- A replay of 51 to 60 must not deliver 61 to 100, so reopen adds the ten events to the Redis pending list. The tests "replay" in storetest check both.
--
-- No event after the position may be pending: it would also come as a new event, and be delivered twice. And both ways must clear what the group knows
-- about the events: dead letters, last errors, strikes (expired leases) and lanes (the index of waiting events, lanes.lua).
-- Includes: group_keys.lua, lanes.lua

local MAX_CHANGED = 2000 -- pending events that one call adds or removes, because other clients wait meanwhile; see TestLargeReplay
local FIRST_RANGE = 3

local group, meta = read_group(ARGV[1])
local dead_only = ARGV[2] == '1'
local stored_high, stored_first = unpack(call('HMGET', meta, 'high', 'first')) -- the partition's last and first sequence
if not stored_high then
  return missing_key('LOSTMETA', meta)
end
local stored_position, stored_cursor, ranks = unpack(call('HMGET', group.state, 'position', 'cursor', 'ranks'))
if not stored_position then
  return missing_key('LOSTGROUP', group.state)
end
local oldest = tonumber(stored_first or 1)                           -- the partition's first event
local last_had = min(tonumber(stored_cursor), tonumber(stored_high)) -- the last one that can come again
local lanes = lanes_of(ranks, group.lane_keys) -- nil unless the group has that index; ranks says how it is sorted

-- The names above never change. What changes is in this table, which each function gets as an argument.
local function new_replay()
  return {
    position = tonumber(stored_position),
    count = 0,    -- events that will come again
    reopened = 0, -- those of them that were added to the pending list
  }
end

-- find_rewind_start returns from where this call rewinds: from the first sequence, unless too many events are pending after it.
local function find_rewind_start(first)
  if #call('XPENDING', group.log, group.name, first, '+', MAX_CHANGED + 1) <= MAX_CHANGED then
    return first
  end
  local _, _, last_pending_id = unpack(call('XPENDING', group.log, group.name))
  return sequence_of(last_pending_id) - MAX_CHANGED + 1
end

-- rewind makes all events from first on new again. If it must leave the earlier ones to another call, it returns the first that it has dealt with.
local function rewind(replay, first, last)
  if first > replay.position then -- an earlier replay has made them new already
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

-- list_last returns up to count events that the replay is for, from the end of a range, in descending order.
local function list_last(first, last, count)
  local sequences = {}
  if dead_only then
    for i, letter in ipairs(call('ZREVRANGEBYSCORE', group.dead, last, first, 'LIMIT', 0, count)) do
      sequences[i] = tonumber(string.match(letter, '^%d+')) -- a dead letter begins with its sequence
    end
  else
    for sequence = last, max(first, last - count + 1), -1 do
      sequences[#sequences + 1] = sequence
    end
  end
  return sequences
end

-- reopen makes the events of a range wait for a consumer, as after a retry without a delay. It returns the same as rewind.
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

-- list_ranges returns {first, last} of each range, the last one first. The Redis stream can have entries before oldest, because retention (trim.lua)
-- spares those that any group still needs. A rewind must not go back to them. So a range that begins before oldest is split there, and the earlier part is
-- for reopen. That part starts no earlier than the first pending event, and ends at the position at the latest.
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

-- replay_ranges returns the sequence from which on all ranges are dealt with.
local function replay_ranges(replay)
  for _, range in ipairs(list_ranges(replay.position)) do
    local first, last = unpack(range)
    if first <= last then
      -- A rewind delivers all events up to the position, so the range must reach it. If a seek has set it to 200 and the partition ends at 100, no
      -- range does: a rewind would also deliver the future events 101 to 200, which the group must skip.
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
  call('UNLINK', group.batches) -- settle.lua trusts the leases in this cache without a check, but a replayed event's old lease must be refused
  -- "floor" is the committed offset: all events up to it are finished.
  call('HSET', group.state, 'position', replay.position, 'floor', find_frontier(group.log, group.name, replay.position))
end
if not dead_only then -- the replay relies on the present filter for the events that are still to come
  call('HINCRBY', group.state, 'fence', 1) -- fetches under way must apply the filter again (fetch_selected.lua)
end
if replay.reopened > 0 or lanes then -- the next fetch must look for due events; after a rewind, an event key may have another first one
  request_scan(group)
end
return {replay.count, 1, first_done - 1}
