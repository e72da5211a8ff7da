-- The part of the fetch script (fetch.lua) that takes waiting events round-robin by key, so that one key with a backlog does not starve the others.
-- For example, if 1,000 events of the key "a" and 2 of "b" are due, and nothing is new, a fetch of 10 takes 8 of "a" and both of "b".
-- If there are new events, it usually leaves up to half of the batch to them; see reserve_for_new.
--
-- It works on parked events (lanes.lua). The sorted set lanes.members has the events, and lanes.turns has the lanes. A
-- score of 0 or more in lanes.turns is the time at which the lane is due. Due lanes form "the queue": their scores are
-- negative, the lowest is served first, and a lane that was served goes to the end.
--
-- take_from_lanes, at the end, is the entry point. It removes the events from the index, and passes them to redeliver
-- (fetch_due.lua), for fetch_write.lua to lease. The optional fetch.round_robin caps the events per key, and lists the
-- keys that a rate limit or a pause has closed. With it, new events are parked, too (fetch_park_new.lua), so the lanes
-- may fill the whole batch. NO_KEY is the lane of keyless events.
--
-- A change may give the lanes other shares, which TestEverybodyGetsATurn checks. It must take the events of an ordered lane from its head only, and leave each
-- lane that has events in lanes.turns; TestLanesAgainstModel checks that.
-- Includes: fetch_due.lua, fetch_keys_stored.lua, lanes.lua

-- queue_due_lanes puts lanes into the queue in the order in which they have become due, and returns whether there were any.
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

-- key_of_lane returns the key of a lane if the group orders or caps each key (fetch_keys.lua), and otherwise false.
local function key_of_lane(fetch, lane)
  return fetch.progress.has_key_rule and lane ~= NO_KEY and lane
end

-- find_open_time returns from when no rate limit or pause blocks the key of a lane.
local function find_open_time(fetch, lane)
  local closed_keys = fetch.round_robin and fetch.round_robin.closed_keys or '' -- has "digest:time" for each
  local at = string.find(closed_keys, lane, 1, true)
  return at and tonumber(string.match(closed_keys, '^:(%d+)', at + #lane)) or AT_ONCE
end

-- visit_lane looks at the head of a lane in the queue, and returns:
--   'free'     it has an event for this fetch
--   'busy'     its key is busy, and it stays in the queue
--   'removed'  it is empty, not due or closed, so visit_lane has taken it out of the queue
local function visit_lane(fetch, lane)
  local CLOSED = 0.5 -- the fraction that marks the score of a closed lane, so that new events do not open it (lanes.lua)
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
    Batch.note_busy_key(fetch.batch) -- tells the consumer to fetch again when an event is finished
    return 'busy'
  end
  return 'free'
end

-- find_free_lanes returns the first lanes of the queue that have an event for this fetch. It steps over those whose key is busy. Each of these has an
-- event in flight or a possible poison message, so their number does not grow with the events that wait.
local function find_free_lanes(fetch, count)
  local MIN_PAGE = 16 -- because some lanes may be busy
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

-- take_parked chooses a parked event for this fetch, and returns whether it has failed before. key is the result of key_of_lane.
-- A parked event is pending for the Redis consumer PARKED, and its delivery count there is its number of failures.
local function take_parked(fetch, key, sequence)
  local row = call('XPENDING', fetch.log, fetch.group, sequence, sequence, 1, PARKED)[1]
  if not row then -- the index was stale: the event is no longer parked
    Batch.note_stale_member(fetch.batch)
    return false
  end
  local outcome = redeliver(fetch, sequence, row[FAILURES] + 1)
  if key and outcome == 'leased' then
    Keys.note_leased(fetch.keys, key, sequence)
  end
  return row[FAILURES] > 0
end

-- list_next returns at least count members of a lane, or all, in the order in which to take them. A lane without an
-- order begins with its backlog, which has no due time. Due retries alternate with that, so that neither waits for all
-- of the other. The random token decides which comes first.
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

-- take_from_lane takes up to count events, moves the lane to the end of the queue, and returns whether its next event is due, too.
local function take_from_lane(fetch, lane, count, has_room)
  local lanes, key = fetch.lanes, key_of_lane(fetch, lane)
  local members = list_next(fetch, lane, count + 1) -- one more, to learn when the lane is due again
  local taken, have_all_failed = {}, true
  local next_due -- of the first event that stays, if any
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
  if not have_all_failed then -- updates the index's counters of waiting events; failed events have no counter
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

-- reserve_for_new returns how many events of the batch the lanes leave to new events: half. The two sides alternate in
-- getting the extra one of an odd number. With fetch.prefers_waiting, the caller has asked to reserve nothing.
-- ledger/claim_shares.go and PostgreSQL's spares_half.sql have the same rule.
local function reserve_for_new(fetch)
  if fetch.prefers_waiting or fetch.round_robin then -- with round_robin, new events are in the lanes
    return 0
  end
  local progress = fetch.progress
  local extra = progress.lanes_get_extra and 0 or 1
  return min(max(0, progress.last - progress.position), floor((fetch.batch.events_left + extra) / 2))
end

-- take_from_lanes gives each free lane an equal share of the batch. It serves them in rounds, until the batch is full or no lane has more.
local function take_from_lanes(fetch)
  local batch = fetch.batch
  local reserved_events = reserve_for_new(fetch)
  local reserved_bytes = reserved_events > 0 and batch.bytes_left / 2 or 0
  local left_before = batch.events_left
  local function has_room() -- stale members of the index do not fill the batch, but are work, too
    return batch.events_left > reserved_events and batch.bytes_left > reserved_bytes and batch.stale < PAGE
  end

  local round = has_room() and find_free_lanes(fetch, batch.events_left - reserved_events) or {}
  local given = {} -- the sum of each lane's shares
  while #round > 0 and has_room() do
    local next_round = {}
    for i, lane in ipairs(round) do
      local had = given[lane] or 0
      local is_capped = fetch.round_robin and lane ~= NO_KEY
      local allowed = is_capped and fetch.round_robin.per_key - had or NEVER
      local lanes_to_come = #round - i + 1 -- so what one lane leaves goes to the next ones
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
