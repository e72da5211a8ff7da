-- Lets fetches serve event keys again before their rate limit or pause was due to end (store.OpenKeys, wake.go).
--
-- When a key is rate-limited or paused, a fetch closes the key's lane by moving its score in lanes.turns to the end of
-- the block (lanes.lua). This script resets the score to the due time of the lane's first event. Opening too many lanes
-- is harmless, because no event changes and the next fetch closes any lane that is still blocked.
--
-- KEYS: metadata, log, the group's keys (group_keys.lua)
-- ARGV: test clock or '', an offset into the lanes that aren't due, and the key digests. Without digests, the script
--       opens all lanes, PAGE per call.
-- Returns the number of lanes opened, and the offset for the next call or DONE.
-- Includes: group_keys.lua, lanes.lua

local DONE = -1
local group = read_group(nil) -- the group's name is only needed to access the pending list
local now, offset = current_time(ARGV[1]), tonumber(ARGV[2])
local digests = {unpack(ARGV, 3)}
local opens_all = #digests == 0

local position, ranks = unpack(call('HMGET', group.state, 'position', 'ranks'))
if not position then
  return missing_key('LOSTGROUP', group.state)
end
local lanes = lanes_of(ranks, group.lane_keys) -- the per-key queues, or nil if there are none
if not lanes then
  return {0, DONE}
end

-- reopen_lane returns the lane's new due time, or nil if the lane wasn't closed.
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
  local has_left_range = due and due <= now -- the next ZRANGEBYSCORE won't list this lane, so the offset stays
  if not has_left_range then
    offset = offset + 1
  end
end
if opened > 0 then
  request_scan(group)
end
local has_more = opens_all and #digests == PAGE
return {opened, has_more and offset or DONE}
