-- An index of the events that wait for a retry or for an earlier event with the same key. Redis can only scan a pending list, so a large backlog
-- would slow down each fetch. If more than MOST_WAITING (64) events wait in a partition, a fetch therefore parks them: they stay in the pending list,
-- owned by the Redis consumer PARKED, and each enters a lane. A lane is the queue of one event key. Its name is the key's digest, or NO_KEY.
--
-- The index is three Redis keys of the group. The argument "lanes" of the functions has their names:
--
--   parked   hash: sequence → lane, cause (why it waits) and due time. It also counts the events of each cause but FAILED
--   members  sorted set with a member for each event: lane, due time and sequence, 16 characters each. If the group keeps the order of each key, the
--            sequence comes before the due time. All scores are 0, so Redis sorts the members as text, and the first one of a lane is its head
--   turns    sorted set of lanes, which says whom to serve next. The score gives the state of the lane:
--              0 or more, whole     it waits until this time, the due time of its head
--              with the fraction .5 it is closed until this time, because a rate limit or a pause blocks its key. New events do not open it
--              negative             it is due, and this is its place in a round-robin queue
--
-- For example, if the events 5 and 9 of a key are parked and in order, its lane is 5, 9, and its score in turns is the due time of 5.
--
-- fetch_parking.lua fills the lanes, and fetch_turns.lua empties them without change_lanes.
-- The formats are stored, so they must not change. The three keys must change
-- together, which TestLanesAgainstModel checks. The pending list is the source of truth: older versions remove events from it without updating
-- the index, so a fetch checks each event.
--
-- Others rely on the formats, too: search for "turns" and "lanes.members". describe_group.lua reads the counts.
-- If keys are served round-robin, a fetch parks all events, however few (fetch_park_new.lua).
-- Includes: pending_rows.lua

local NO_KEY = '----------------'
local FAILED, PUT_OFF, IN_LINE = 'f', 'p', 'l' -- why an event waits: it has failed, it was deferred, or other events only come first

local function cause_of(failures, is_delayed)
  if failures > 0 then
    return FAILED
  end
  return is_delayed and PUT_OFF or IN_LINE
end

-- has_delay returns whether an event of the Redis consumer WAITING, which owns the retries, has a due time. XPENDING has listed its row at about the
-- server time listed_at. Redis has no due time, so pending.lua stores it as the time of the last delivery, backdated by ten years.
local function has_delay(row, listed_at)
  local TOLERANCE = 60000 -- ms by which listed_at may be wrong
  local delivered_at = listed_at - row[IDLE] -- 0 for an event that is due AT_ONCE
  return delivered_at > TOLERANCE
end

-- is_closed takes a score of turns.
local function is_closed(score)
  return score % 1 > 0
end

-- lanes_of returns the argument "lanes", or nil without ranks. That is the group's stored field that says what sorts a lane:
-- 'sequence' or 'due'. After a seek, the field can outlast the index, which then is empty.
local function lanes_of(ranks, lane_keys)
  if ranks then
    local parked, members, turns = unpack(lane_keys)
    return {by_sequence = ranks == 'sequence', parked = parked, members = members, turns = turns}
  end
  return nil
end

local function format_member(lanes, event)
  if lanes.by_sequence and event.lane ~= NO_KEY then -- events without a key have no order to keep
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

-- read_lane returns the first members of a lane. Only digits follow its name, and ':' sorts right after '9'.
local function read_lane(lanes, lane, count)
  return call('ZRANGEBYLEX', lanes.members, '[' .. lane, '(' .. lane .. ':', 'LIMIT', 0, count)
end

-- find_parked returns the lane, sequence, cause and due time of those events that are parked, by sequence. lanes may be nil.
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

-- count_causes adds events to the numbers of their causes, or subtracts them if sign is -1.
local function count_causes(lanes, events, sign)
  local counts = {}
  for _, event in pairs(events) do
    counts[event.cause] = (counts[event.cause] or 0) + sign
  end
  counts[FAILED] = nil -- describe_group.lua needs only the other two, and a fetch of retries then saves the lookup
  for cause, count in pairs(counts) do
    call('HINCRBY', lanes.parked, cause, count)
  end
end

-- next_turn returns a score behind all lanes of the queue. It caches the last one in lanes.last_turn.
local function next_turn(lanes)
  local EMPTY_QUEUE = -2 ^ 52 -- so that the scores stay negative, and a Lua number still counts them exactly
  if not lanes.last_turn then
    local score = call('ZREVRANGEBYSCORE', lanes.turns, '(0', '-inf', 'WITHSCORES', 'LIMIT', 0, 1)[2]
    lanes.last_turn = tonumber(score) or EMPTY_QUEUE
  end
  lanes.last_turn = lanes.last_turn + 1
  return lanes.last_turn
end

-- update_turn makes the score of a lane fit its head. A lane that waits for no time joins the queue, whatever the clock says.
local function update_turn(lanes, lane)
  local head = read_lane(lanes, lane, 1)[1]
  if not head then
    call('ZREM', lanes.turns, lane)
    return
  end
  local score = tonumber(call('ZSCORE', lanes.turns, lane) or 0)
  local is_queued = score < 0 -- then it keeps its place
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

-- change_lanes removes the events with some sequences, and then adds events in the form of find_parked. Each list has up to PAGE items. If nothing
-- is added, lanes may be nil. It returns whether a lane has changed.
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
