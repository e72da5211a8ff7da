-- An index of the events that are waiting for a retry or for an earlier event with the same key. Redis can only scan a
-- pending list, so a large backlog would slow down every fetch. When more than MOST_WAITING events are waiting in a
-- partition, a fetch therefore "parks" them: they stay in the pending list under the owner PARKED, and each joins a
-- "lane". A lane is the queue of one event key, named by the key's digest or NO_KEY. If keys are served round-robin,
-- all events are parked, however few there are (fetch_park_new.lua).
--
-- The index consists of three Redis keys, whose names are passed around in the table "lanes":
--
--   parked   hash: sequence → lane, cause of the wait, and due time. It also counts the events per cause, except FAILED
--   members  sorted set with one member per event: lane, due time and sequence, 16 characters each. With per-key
--            ordering, the sequence precedes the due time. All scores are 0, so a lane's head sorts first
--   turns    sorted set of lanes, which determines the lane to serve next. The score encodes the lane's state:
--              an integer ≥ 0  the lane is waiting until this time, when its head is due
--              ends in .5      the lane is "closed" until this time, even if it gets new events, because its key is
--                              rate-limited or paused
--              negative        the lane is due, and the score is its position in a round-robin queue
--
-- For example, if a key's events 5 and 9 are parked under per-key ordering, its lane is 5, 9, and its score in turns is
-- the due time of 5.
--
-- fetch_parking.lua fills the lanes, and fetch_turns.lua drains them without going through change_lanes. The three keys
-- must change together, which TestLanesAgainstModel checks. Their formats are stored and must not change, and other
-- files depend on them (search for "turns" and "lanes.members"). The pending list remains the source of truth. Older
-- releases removed events from it without updating the index, so a fetch checks each event that it takes from a lane.
-- Includes: pending_rows.lua

local NO_KEY = '----------------'
-- Why an event is waiting: it failed, it was deferred, or it is only queued behind other events.
local FAILED, PUT_OFF, IN_LINE = 'f', 'p', 'l'

local function cause_of(failures, is_delayed)
  if failures > 0 then
    return FAILED
  end
  return is_delayed and PUT_OFF or IN_LINE
end

-- has_delay reports whether a WAITING row has a due time, as opposed to being due AT_ONCE. listed_at is roughly the
-- server time at which XPENDING listed the row. See pending.lua for how due times are stored.
local function has_delay(row, listed_at)
  local TOLERANCE = 60000 -- ms by which listed_at may be off
  local delivered_at = listed_at - row[IDLE] -- 0 for an event that is due AT_ONCE
  return delivered_at > TOLERANCE
end

-- is_closed reports whether a score in turns belongs to a rate-limited or paused lane.
local function is_closed(score)
  return score % 1 > 0
end

-- lanes_of returns the table "lanes", or nil if the group has no field "ranks" (the lanes' sort order). After a seek,
-- that field can outlive the index, in which case the lanes are simply empty.
local function lanes_of(ranks, lane_keys)
  if ranks then
    local parked, members, turns = unpack(lane_keys)
    return {by_sequence = ranks == 'sequence', parked = parked, members = members, turns = turns}
  end
  return nil
end

local function format_member(lanes, event)
  if lanes.by_sequence and event.lane ~= NO_KEY then -- keyless events have no order to preserve
    return string.format('%s%016.0f%016.0f', event.lane, event.sequence, event.due)
  end
  return string.format('%s%016.0f%016.0f', event.lane, event.due, event.sequence)
end

-- parse_member returns the sequence and the due time.
local function parse_member(lanes, member)
  local first, second = tonumber(string.sub(member, 17, 32)), tonumber(string.sub(member, 33))
  if lanes.by_sequence and string.sub(member, 1, 16) ~= NO_KEY then
    return first, second
  end
  return second, first
end

-- read_lane returns a lane's first count members. The upper bound works because only digits follow the lane's name, and
-- ':' sorts right after '9'.
local function read_lane(lanes, lane, count)
  return call('ZRANGEBYLEX', lanes.members, '[' .. lane, '(' .. lane .. ':', 'LIMIT', 0, count)
end

-- find_parked returns a table of sequence → {lane, sequence, cause, due} for those sequences that are parked. lanes may
-- be nil.
local function find_parked(lanes, sequences)
  local events = {}
  if lanes then
    for sequence, field in pairs(load_fields(lanes.parked, sequences)) do
      local lane, cause, due = string.sub(field, 1, 16), string.sub(field, 17, 17), string.sub(field, 18)
      events[sequence] = {lane = lane, sequence = sequence, cause = cause, due = tonumber(due)}
    end
  end
  return events
end

-- count_causes adds the events to the per-cause counters, or subtracts them if sign is -1.
local function count_causes(lanes, events, sign)
  local counts = {}
  for _, event in pairs(events) do
    counts[event.cause] = (counts[event.cause] or 0) + sign
  end
  counts[FAILED] = nil -- nothing reads this count, and omitting it saves a lookup when fetching retries
  for cause, count in pairs(counts) do
    call('HINCRBY', lanes.parked, cause, count)
  end
end

-- next_turn returns the score for the back of the round-robin queue, and caches it in lanes.last_turn.
local function next_turn(lanes)
  local EMPTY_QUEUE = -2 ^ 52 -- low enough for the scores to stay negative, yet exact as a Lua number
  if not lanes.last_turn then
    local score = call('ZREVRANGEBYSCORE', lanes.turns, '(0', '-inf', 'WITHSCORES', 'LIMIT', 0, 1)[2]
    lanes.last_turn = tonumber(score) or EMPTY_QUEUE
  end
  lanes.last_turn = lanes.last_turn + 1
  return lanes.last_turn
end

-- update_turn updates a lane's score after its head may have changed. A lane whose head has no due time joins the queue
-- directly, regardless of the clock.
local function update_turn(lanes, lane)
  local head = read_lane(lanes, lane, 1)[1]
  if not head then
    call('ZREM', lanes.turns, lane)
    return
  end
  local score = tonumber(call('ZSCORE', lanes.turns, lane) or 0)
  local is_queued = score < 0 -- a queued lane keeps its position
  if is_queued then
    return
  end
  local _, due = parse_member(lanes, head)
  if is_closed(score) then
    call('ZADD', lanes.turns, max(due, score), lane)
  else
    call('ZADD', lanes.turns, due == AT_ONCE and next_turn(lanes) or due, lane)
  end
end

-- change_lanes removes the sequences in "removed" from the index, and then adds the events in "added", which have the
-- form that find_parked returns. Each list may have up to PAGE items, and lanes may be nil if there is nothing to add.
-- It returns whether any lane changed.
local function change_lanes(lanes, removed, added)
  local changed_lanes = {}

  local found, old_members = find_parked(lanes, removed), {}
  for _, event in pairs(found) do
    changed_lanes[event.lane] = true
    old_members[#old_members + 1] = format_member(lanes, event)
  end
  if #old_members > 0 then
    call('HDEL', lanes.parked, unpack(removed))
    call('ZREM', lanes.members, unpack(old_members))
    count_causes(lanes, found, -1)
  end

  local fields, members = {}, {}
  for i, event in ipairs(added or {}) do
    changed_lanes[event.lane] = true
    fields[2 * i - 1], fields[2 * i] = event.sequence, event.lane .. event.cause .. format_integer(event.due)
    members[2 * i - 1], members[2 * i] = '0', format_member(lanes, event)
  end
  if #fields > 0 then
    call('HSET', lanes.parked, unpack(fields))
    call('ZADD', lanes.members, unpack(members))
    count_causes(lanes, added, 1)
  end

  for lane in pairs(changed_lanes) do
    update_turn(lanes, lane)
  end
  return next(changed_lanes) ~= nil
end
