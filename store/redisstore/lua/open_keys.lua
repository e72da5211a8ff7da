-- Lets fetches serve keys again before their rate limit or pause was to end (store.OpenKeys), in one partition. wake.go calls it.
--
-- The sorted set lanes.turns says when each lane is served next. If a rate limit or pause blocks a key, a fetch closes
-- its lane: it moves that time to the end of the block, and marks it with the fraction .5 (is_closed). This script sets
-- it back to the due time of the lane's first event (head). It changes no event, and opening too much is harmless: the
-- next fetch closes a blocked lane again.
--
-- KEYS: metadata, log, and the keys of the group (group_keys.lua)
-- ARGV: the time of a test's clock or '', an offset into the lanes that are not due, and the digests of the keys. Without digests, it opens all
--       lanes, PAGE (1000) in each call
-- Returns how many lanes it has opened, and the offset for the next call, or DONE.
-- Includes: group_keys.lua, lanes.lua

local DONE = -1
local group = read_group(nil) -- only the pending list would need the name
local now, offset = current_time(ARGV[1]), tonumber(ARGV[2])
local digests = {unpack(ARGV, 3)}
local opens_all = #digests == 0

local position, ranks = unpack(call('HMGET', group.state, 'position', 'ranks'))
if not position then
  return missing_key('LOSTGROUP', group.state)
end
local lanes = lanes_of(ranks, group.lane_keys) -- nil if the group has no lanes, and so no field "ranks" (their sort order)
if not lanes then
  return {0, DONE}
end

-- reopen_lane returns the new time of a lane, or nil if it was not closed.
local function reopen_lane(lane)
  local score = tonumber(call('ZSCORE', lanes.turns, lane) or 0)
  local head = is_closed(score) and read_lane(lanes, lane, 1)[1]
  if not head then
    return nil
  end
  local _, due = parse_member(lanes, head)
  call('ZADD', lanes.turns, due, lane)
  return due
end

if opens_all then
  digests = call('ZRANGEBYSCORE', lanes.turns, '(' .. format_integer(now), '+inf', 'LIMIT', offset, PAGE)
end
local opened = 0
for _, lane in ipairs(digests) do
  local due = reopen_lane(lane)
  if due then
    opened = opened + 1
  end
  local has_left_range = due and due <= now -- the next ZRANGEBYSCORE will not list it, so the offset need not skip it
  if not has_left_range then
    offset = offset + 1
  end
end
if opened > 0 then
  request_scan(group) -- makes the next fetch look for due events
end
local has_more = opens_all and #digests == PAGE
return {opened, has_more and offset or DONE}
