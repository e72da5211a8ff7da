-- Ends the wait of held events with certain keys, in one partition. A circuit breaker holds (defers) events while many like them fail.
-- This script makes such events due now (end_waits.lua). Events that wait for an ordinary retry stay as they are.
--
-- A waiting event is in one of two places. Usually it is only in the Redis pending list, under a made-up owner (pending.lua): WAITING if it waits for
-- a time, or BEHIND plus the digest (hash) of its key if it waits for other events of that key. If many wait, they are parked: indexed in a sorted set,
-- where the members of one key form a lane (lanes.lua). One call does limited work, so wake.go repeats it. Keep the order, first the pending list and
-- then the lanes: it also finds an event that is parked between two calls.
--
-- KEYS: metadata, log, and the keys of the group (group_keys.lua)
-- ARGV: group, time in tests, a cursor, and the digests of the keys, in order
-- Returns how many events it has changed, and the cursor for the next call. A cursor is one of:
--   a sequence          go on in the pending list, from there. The first call has 1
--   a member of a lane  go on in the lanes, after that member
--   ''                  all is done
-- Includes: key_digest.lua, end_waits.lua

local group = read_group(ARGV[1])
local now, cursor = current_time(ARGV[2]), ARGV[3]
local digests = {unpack(ARGV, 4)}
local DONE = ''

local position, ranks, behind = unpack(call('HMGET', group.state, 'position', 'ranks', 'behind'))
if not position then -- each group has this field; group_state.lua lists them all
  return missing_key('LOSTGROUP', group.state)
end
local lanes = lanes_of(ranks, group.lane_keys) -- nil if nothing is parked
local has_behind = behind == '1' -- events may wait for their key

local is_wanted = {}
for _, digest in ipairs(digests) do
  is_wanted[digest] = true
end

-- choose_held is for events whose key is known to be wanted.
local function choose_held(_, is_held)
  return is_held
end

-- choose_held_by_key reads the key from the log.
local function choose_held_by_key(event, is_held)
  local entry = is_held and call('XRANGE', group.log, event.sequence, format_integer(event.sequence) .. '-0')[1]
  local digest = entry and key_of(event_of(entry))
  return digest and is_wanted[digest]
end

-- wake_unparked wakes the events that are not parked, from a sequence on. It returns how many, and a cursor if there may be more.
local function wake_unparked(sequence)
  local rows = call('XPENDING', group.log, group.name, sequence, '+', PAGE, WAITING)
  local count = end_waits(group, lanes, now, describe_waiting(group, lanes, rows), choose_held_by_key)
  if #rows == PAGE then
    return count, format_integer(sequence_of(rows[PAGE][ID]) + 1)
  end
  if has_behind then -- a held event stays held when it begins to wait for its key
    for _, digest in ipairs(digests) do
      rows = call('XPENDING', group.log, group.name, '-', '+', PAGE, BEHIND .. digest)
      count = count + end_waits(group, lanes, now, describe_waiting(group, lanes, rows), choose_held)
    end
  end
  return count, nil
end

-- wake_lane wakes up to PAGE events of a lane, from a bound of ZRANGEBYLEX on. It returns how many, and the members that it has seen. A member that
-- changes gets an earlier time, so it does not come again.
local function wake_lane(digest, from)
  local lane_end = '(' .. digest .. ':' -- only digits follow the digest in a member, and ':' sorts right after '9'
  local members = call('ZRANGEBYLEX', lanes.members, from, lane_end, 'LIMIT', 0, PAGE)
  local sequences, events = {}, {}
  for i, member in ipairs(members) do
    sequences[i] = parse_member(lanes, member)
  end
  for sequence, record in pairs(find_parked(lanes, sequences)) do
    events[#events + 1] = {sequence = sequence, due = record.due, parked = record}
  end
  return end_waits(group, lanes, now, events, choose_held), members
end

-- wake_lanes wakes the lanes of all keys, after a member or, for nil, from the beginning. It returns how many events, and a cursor if there may be more.
local function wake_lanes(after)
  local after_lane = after and string.sub(after, 1, #NO_KEY)
  local first = 1
  for i, digest in ipairs(digests) do
    if digest == after_lane then
      first = i
    end
  end
  local count, scanned = 0, 0
  for i = first, #digests do
    local digest = digests[i]
    local woken, members = wake_lane(digest, digest == after_lane and '(' .. after or '[' .. digest)
    count = count + woken
    scanned = scanned + #members
    if #members == PAGE or (#members > 0 and scanned >= MAX_SCANNED) then
      return count, members[#members]
    end
  end
  return count, nil
end

local is_in_lanes = #cursor > #NO_KEY -- a member begins with the name of a lane, such as NO_KEY (16 characters), and a sequence is shorter
local count, next_cursor = 0, nil
if not is_in_lanes then
  count, next_cursor = wake_unparked(tonumber(cursor))
end
if lanes and not next_cursor then
  local woken
  woken, next_cursor = wake_lanes(is_in_lanes and cursor or nil)
  count = count + woken
end
if count > 0 then
  request_scan(group) -- makes the next fetch look for due events
end
return {count, next_cursor or DONE}
