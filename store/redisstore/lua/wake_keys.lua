-- Makes the events that a circuit breaker deferred ("held" events) due now, for the given event keys in one partition.
-- Events that are waiting for an ordinary retry are left alone. See end_waits.lua.
--
-- A waiting event is normally only in the pending list, owned by WAITING or by BEHIND .. its key's digest
-- (pending.lua). If many events are waiting, they are parked in per-key lanes instead (lanes.lua). Each call does a
-- limited amount of work, and wake.go repeats it. The pending list must be searched before the lanes, so that an event
-- that gets parked between two calls is still found.
--
-- KEYS: metadata, log, the group's keys (group_keys.lua)
-- ARGV: group, test clock, a cursor, and the sorted key digests
-- Returns the number of events changed, and the cursor for the next call, which is one of:
--   a sequence     continue in the pending list at this sequence; the first call passes 1
--   a lane member  continue in the lanes after this member
--   ''             done
-- Includes: key_digest.lua, end_waits.lua

local group = read_group(ARGV[1])
local now, cursor = current_time(ARGV[2]), ARGV[3]
local digests = {unpack(ARGV, 4)}
local DONE = ''

local position, ranks, behind = unpack(call('HMGET', group.state, 'position', 'ranks', 'behind'))
if not position then
  return missing_key('LOSTGROUP', group.state)
end
local lanes = lanes_of(ranks, group.lane_keys) -- the per-key queues, or nil if there are none
local has_behind = behind == '1' -- events may be waiting for their key

local is_wanted = {}
for _, digest in ipairs(digests) do
  is_wanted[digest] = true
end

-- choose_held skips the key check, for events that are already known to have a wanted key.
local function choose_held(_, is_held)
  return is_held
end

-- choose_held_by_key chooses a held event if its key, which has to be read from the log, is wanted.
local function choose_held_by_key(event, is_held)
  local entry = is_held and call('XRANGE', group.log, event.sequence, format_integer(event.sequence) .. '-0')[1]
  local digest = entry and key_of(event_of(entry))
  return digest and is_wanted[digest]
end

-- wake_unparked wakes unparked events from a sequence onwards. It returns their count, and a cursor if more may be
-- left.
local function wake_unparked(sequence)
  local rows = call('XPENDING', group.log, group.name, sequence, '+', PAGE, WAITING)
  local count = end_waits(group, lanes, now, describe_waiting(group, lanes, rows), choose_held_by_key)
  if #rows == PAGE then
    return count, format_integer(sequence_of(rows[PAGE][ID]) + 1)
  end
  if has_behind then -- a held event keeps its mark when it starts waiting for its key
    for _, digest in ipairs(digests) do
      rows = call('XPENDING', group.log, group.name, '-', '+', PAGE, BEHIND .. digest)
      count = count + end_waits(group, lanes, now, describe_waiting(group, lanes, rows), choose_held)
    end
  end
  return count, nil
end

-- wake_lane wakes up to PAGE events of a lane, starting at the ZRANGEBYLEX bound "from". It returns their count and the
-- members that it examined. A woken member gets an earlier due time, so the next page doesn't list it again.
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

-- wake_lanes wakes the lanes of all the wanted keys, continuing after the member "after" unless that is nil. It returns
-- the number of events, and a cursor if more may be left.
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

local is_in_lanes = #cursor > #NO_KEY -- a lane member is longer than 16 characters, and a sequence isn't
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
  request_scan(group)
end
return {count, next_cursor or DONE}
