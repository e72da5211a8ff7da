-- The part of the fetch script that takes parked (waiting) events round-robin by key, so that one key's backlog can't
-- starve the others. For example, if 1,000 events are due for key "a" and 2 for "b", and there are no new events, a
-- fetch of 10 takes 8 from "a" and both from "b". New events usually get up to half of the batch (reserve_for_new).
--
-- Each key's parked events form a lane (lanes.lua), and keyless events share the lane NO_KEY. In the sorted set
-- lanes.turns, a score of 0 or more is the time at which a lane becomes due. Due lanes have negative scores and form
-- "the queue": the lowest score is served first, and a lane then moves to the back.
--
-- The entry point is take_from_lanes. It removes events from the lanes and passes them to redeliver, so that
-- fetch_write.lua leases them. If fetch.round_robin is set, it caps the events per key and lists the keys that are
-- rate-limited or paused. New events are then parked too (fetch_park_new.lua), so the lanes may fill the whole batch.
--
-- Events must only be taken from the head of an ordered lane, and every nonempty lane must stay in lanes.turns.
-- TestLanesAgainstModel checks both, and TestEverybodyGetsATurn checks the shares.
-- Includes: fetch_due.lua, fetch_keys_stored.lua, lanes.lua

-- queue_due_lanes appends up to count lanes that have become due to the queue, earliest first. It returns whether there
-- were any.
local function queue_due_lanes(fetch, count)
  local args = {}
  for i, lane in ipairs(call('ZRANGEBYSCORE', fetch.lanes.turns, 0, fetch.now, 'LIMIT', 0, count)) do
    args[2 * i - 1], args[2 * i] = next_turn(fetch.lanes), lane
  end
  if #args > 0 then
    call('ZADD', fetch.lanes.turns, unpack(args))
  end
  return #args > 0
end

-- key_of_lane returns the lane's key if a key rule (fetch_keys.lua) applies to it, and false otherwise.
local function key_of_lane(fetch, lane)
  return fetch.progress.has_key_rule and lane ~= NO_KEY and lane
end

-- find_open_time returns when the rate limit or pause on a lane's key ends, or AT_ONCE if the key isn't blocked.
local function find_open_time(fetch, lane)
  -- The string contains "digest:time" for each blocked key.
  local closed_keys = fetch.round_robin and fetch.round_robin.closed_keys or ''
  local at = string.find(closed_keys, lane, 1, true)
  return at and tonumber(string.match(closed_keys, '^:(%d+)', at + #lane)) or AT_ONCE
end

-- visit_lane examines the head of a queued lane, and returns one of:
--   'free'     the lane has an event for this fetch
--   'busy'     the lane's key is busy, so the lane stays in the queue
--   'removed'  the lane is empty, not due, rate-limited or paused, so visit_lane removed it from the queue
local function visit_lane(fetch, lane)
  local CLOSED = 0.5 -- marks the score of a rate-limited or paused lane, so that new events don't make it due
  local lanes = fetch.lanes
  local head = read_lane(lanes, lane, 1)[1]
  if not head then
    call('ZREM', lanes.turns, lane)
    return 'removed'
  end
  local sequence, due = parse_member(lanes, head)
  if due > fetch.now then
    call('ZADD', lanes.turns, due, lane)
    return 'removed'
  end
  local opens_at = find_open_time(fetch, lane)
  if opens_at > fetch.now then
    call('ZADD', lanes.turns, opens_at - CLOSED, lane)
    return 'removed'
  end
  local key = key_of_lane(fetch, lane)
  if key and not Keys.may_lease(fetch.keys, key, sequence) then
    Batch.note_busy_key(fetch.batch)
    return 'busy'
  end
  return 'free'
end

-- find_free_lanes returns the first count queued lanes that have an event for this fetch, skipping those whose key is
-- busy. A busy key has an event in flight or a suspect, so the number of skipped lanes doesn't grow with the backlog.
local function find_free_lanes(fetch, count)
  local MIN_PAGE = 16 -- read extra lanes, because some may be busy
  local page = min(PAGE, max(count, MIN_PAGE))
  local free, offset = {}, 0
  queue_due_lanes(fetch, page)
  repeat
    local queued = call('ZRANGEBYSCORE', fetch.lanes.turns, '-inf', '(0', 'LIMIT', offset, page)
    for _, lane in ipairs(queued) do
      if fetch.progress.has_key_rule then
        load_keys(fetch, {key_of_lane(fetch, lane)})
      end
      local found = visit_lane(fetch, lane)
      if found ~= 'removed' then
        offset = offset + 1
      end
      if found == 'free' then
        free[#free + 1] = lane
      end
      if #free == count then
        return free
      end
    end
    local has_more = #queued == page or queue_due_lanes(fetch, page)
  until not has_more
  return free
end

-- take_parked chooses a parked event for redelivery, and returns whether the event has failed before. key is the result
-- of key_of_lane.
local function take_parked(fetch, key, sequence)
  local row = call('XPENDING', fetch.log, fetch.group, sequence, sequence, 1, PARKED)[1]
  if not row then -- the lane was stale: the event is no longer parked
    Batch.note_stale_member(fetch.batch)
    return false
  end
  local outcome = redeliver(fetch, sequence, row[FAILURES] + 1)
  if key and outcome == 'leased' then
    Keys.note_leased(fetch.keys, key, sequence)
  end
  return row[FAILURES] > 0
end

-- list_next returns a lane's next members in the order in which to take them: at least count, if the lane has that
-- many. An unordered lane sorts its backlog, which has no due time, ahead of its retries. list_next interleaves the
-- two, so that neither has to wait for all of the other, and lets the random token decide which goes first.
local function list_next(fetch, lane, count)
  local lanes = fetch.lanes
  local members = read_lane(lanes, lane, count)
  if #members < 2 or (lanes.by_sequence and lane ~= NO_KEY) or select(2, parse_member(lanes, members[1])) ~= AT_ONCE then
    return members
  end
  local from, to = string.format('[%s%016.0f', lane, AT_ONCE + 1), string.format('(%s%016.0f', lane, fetch.now + 1)
  local retries = call('ZRANGEBYLEX', lanes.members, from, to, 'LIMIT', 0, count)
  local lists = fetch.token % 2 == 0 and {retries, members} or {members, retries}
  local merged, is_merged = {}, {}
  for i = 1, #members do
    for _, list in ipairs(lists) do
      local member = list[i]
      if member and not is_merged[member] then
        is_merged[member] = true
        merged[#merged + 1] = member
      end
    end
  end
  return merged
end

-- take_from_lane takes up to count events from a lane and reschedules the lane. It returns whether the lane's next
-- event is also due.
local function take_from_lane(fetch, lane, count, has_room)
  local lanes, key = fetch.lanes, key_of_lane(fetch, lane)
  local members = list_next(fetch, lane, count + 1) -- the extra event shows when the lane is next due
  local taken, have_all_failed = {}, true
  local next_due -- the due time of the first event left in the lane, if any
  for i, member in ipairs(members) do
    local sequence, due = parse_member(lanes, member)
    local may_take = i <= count and due <= fetch.now and has_room() and (not key or Keys.may_lease(fetch.keys, key, sequence))
    if not may_take then
      next_due = due
      break
    end
    taken[i] = sequence
    local has_failed = take_parked(fetch, key, sequence)
    have_all_failed = have_all_failed and has_failed
  end
  if #taken == 0 then
    return false
  end

  call('ZREM', lanes.members, unpack(members, 1, #taken))
  if not have_all_failed then -- the per-cause counters exclude failed events, which saves this lookup
    count_causes(lanes, find_parked(lanes, taken), -1)
  end
  call('HDEL', lanes.parked, unpack(taken))

  if not next_due then
    Keys.set_lane(fetch.keys, lane, false)
    call('ZREM', lanes.turns, lane)
    return false
  elseif next_due > fetch.now then
    call('ZADD', lanes.turns, next_due, lane)
    return false
  end
  call('ZADD', lanes.turns, next_turn(lanes), lane)
  return true
end

-- reserve_for_new returns how much of the batch the lanes must leave for new events, which is up to half. If the batch
-- size is odd, the two sides take turns getting the extra event. ledger/claim_shares.go and PostgreSQL's
-- spares_half.sql follow the same rule.
local function reserve_for_new(fetch)
  if fetch.prefers_waiting or fetch.round_robin then -- with round_robin, new events are in the lanes too
    return 0
  end
  local progress = fetch.progress
  local extra = progress.lanes_get_extra and 0 or 1
  return min(max(0, progress.last - progress.position), floor((fetch.batch.events_left + extra) / 2))
end

-- take_from_lanes gives each free lane an equal share of the batch. It serves the lanes in rounds, until the batch is
-- full or they have no more due events.
local function take_from_lanes(fetch)
  local batch = fetch.batch
  local reserved_events = reserve_for_new(fetch)
  local reserved_bytes = reserved_events > 0 and batch.bytes_left / 2 or 0
  local left_before = batch.events_left
  local function has_room() -- stale index entries cost time without filling the batch, so they have their own limit
    return batch.events_left > reserved_events and batch.bytes_left > reserved_bytes and batch.stale < PAGE
  end

  local round = has_room() and find_free_lanes(fetch, batch.events_left - reserved_events) or {}
  local given = {} -- lane → the total of its shares so far
  while #round > 0 and has_room() do
    local next_round = {}
    for i, lane in ipairs(round) do
      local had = given[lane] or 0
      local is_capped = fetch.round_robin and lane ~= NO_KEY
      local allowed = is_capped and fetch.round_robin.per_key - had or NEVER
      local lanes_to_come = #round - i + 1 -- what one lane doesn't use is shared among the remaining lanes
      local share = min(PAGE, allowed, math.ceil((batch.events_left - reserved_events) / lanes_to_come))
      given[lane] = had + share
      local has_more = has_room() and take_from_lane(fetch, lane, share, has_room)
      if has_more and share < allowed then
        next_round[#next_round + 1] = lane
      end
    end
    round = next_round
  end

  Decisions.sort_redeliveries(fetch.decisions)
  local lanes_had_turn = batch.events_left < left_before
  if lanes_had_turn then
    Progress.note_lanes_served(fetch)
  end
end
