-- The part of the fetch script that parks waiting events. Redis can only scan a pending list, so without parking, every
-- fetch would have to step over all the waiting events. Parking changes an event's owner from WAITING or BEHIND .. key
-- to PARKED (pending.lua), and indexes the event in its key's lane (lanes.lua).
--
-- A fetch calls these functions in order:
--
--   load_lanes      sets fetch.lanes if events are already parked
--   needs_lanes     decides to start parking, if more than MOST_WAITING events are waiting or keys take turns
--   begin_parking   sets fetch.lanes, and parks at most PAGE events to avoid blocking the server
--                   (fetch_turns.lua then takes due events out of the lanes)
--   finish_parking  parks the events whose key this fetch found busy
--   end_parking     removes the lanes once they are empty
--
-- An ordered partition calls unpark_first instead of needs_lanes and begin_parking, and fetch_park_new.lua calls
-- park_events directly.
--
-- Parking may change where an event waits, but never when it is due. TestLanesAgainstModel checks that, and
-- TestWaitingIsFree checks the cost.
-- Includes: fetch_state.lua, fetch_batch.lua, fetch_progress.lua, lanes.lua

-- Only this file sets these two fields.
local function load_lanes(fetch)
  fetch.lanes = nil            -- the index of parked events, or nil if there are none
  fetch.must_park_more = false -- true if the backlog is too large for one fetch to park
  if fetch.progress.had_parked then
    fetch.lanes = lanes_of(fetch.progress.lane_order or 'none', fetch.lane_keys)
  end
end

-- add_to_lanes indexes a list of {lane, sequence, cause, due}.
local function add_to_lanes(lanes, events)
  for_each_page(events, function(page)
    local sequences = {}
    for i, event in ipairs(page) do
      sequences[i] = event.sequence
    end
    change_lanes(lanes, sequences, page)
  end)
end

-- park_events parks a list of {lane, sequence, due, failures, is_delayed}. is_delayed means that the event has a due
-- time.
local function park_events(fetch, events)
  local list = new_event_list()
  for _, event in ipairs(events) do
    add_event(list, event.sequence, event.failures)
  end
  -- The pending list records every parked event as due AT_ONCE. Redis 8 sorts that list by time, so with their real due
  -- times, it would have to walk past them all to insert each lease.
  local is_missing = {} -- events that are no longer in the log
  for _, sequence in ipairs(set_waiting(fetch.log, fetch.group, PARKED, list, AT_ONCE, 'FORCE')) do
    Batch.note_missing(fetch.batch, sequence)
    is_missing[sequence] = true
  end
  local parked = {}
  for _, event in ipairs(events) do
    if not is_missing[event.sequence] then
      event.cause = cause_of(event.failures, event.is_delayed)
      parked[#parked + 1] = event
    end
  end
  add_to_lanes(fetch.lanes, parked)
end

-- list_waiting_owners returns the owners whose events can be parked, and their total number of events.
local function list_waiting_owners(fetch)
  local owners, total = {}, 0
  for _, pair in ipairs(list_owners(fetch.log, fetch.group)) do
    local owner, count = unpack(pair)
    if owner == WAITING or (is_behind(owner) and owner ~= PARKED) then
      owners[#owners + 1] = owner
      total = total + count
    end
  end
  return owners, total
end

-- park_waiting parks up to PAGE events that are waiting for a retry or for their key. It returns whether more may be
-- left.
local function park_waiting(fetch)
  local progress, events = fetch.progress, {}
  local owners = progress.has_behind and list_waiting_owners(fetch) or {WAITING}
  for _, owner in ipairs(owners) do
    if #events == PAGE then
      break
    end
    local rows = call('XPENDING', fetch.log, fetch.group, '-', '+', PAGE - #events, owner)
    local listed_at = owner == WAITING and #rows > 0 and find_list_time(fetch.log, fetch.group, rows[1])
    for _, row in ipairs(rows) do
      local event = {sequence = sequence_of(row[ID]), failures = row[FAILURES], due = AT_ONCE}
      if owner == WAITING then
        event.lane = key_at(fetch, event.sequence) or NO_KEY
        event.is_delayed = has_delay(row, listed_at)
        event.due = event.is_delayed and due_time_of(row, listed_at) or AT_ONCE
      else
        event.lane = string.sub(owner, #BEHIND + 1)
      end
      events[#events + 1] = event
    end
  end
  park_events(fetch, events)

  local has_more = #events == PAGE
  if not has_more then
    Progress.note_all_parked(fetch)
  end
  return has_more
end

-- rebuild_lanes reindexes up to PAGE parked events after the given sequence, and returns whether more may be left. If
-- so, the stored field "sorted" tells the next fetch where to continue.
local function rebuild_lanes(fetch, after)
  local rows = call('XPENDING', fetch.log, fetch.group, after + 1, '+', PAGE, PARKED)
  local sequences, events = sequences_of(rows), {}
  local known = find_parked(fetch.lanes, sequences)
  for i, sequence in ipairs(sequences) do
    events[i] = known[sequence]
    if not events[i] then -- the hash of due times was lost, so the event is due at once
      events[i] = {lane = key_at(fetch, sequence) or NO_KEY, sequence = sequence, cause = cause_of(rows[i][FAILURES]), due = AT_ONCE}
    end
  end
  add_to_lanes(fetch.lanes, events)
  if #sequences == PAGE then
    call('HSET', fetch.state, 'sorted', sequences[PAGE])
    return true
  end
  call('HDEL', fetch.state, 'sorted')
  return false
end

-- An ordered partition takes events from the pending list rather than from lanes, so unpark_first returns the first
-- page of parked events to WAITING. The rest stay parked until they are needed, because Redis 8 would otherwise walk
-- past them to insert each lease.
local function unpark_first(fetch)
  local log, group, wanted = fetch.log, fetch.group, fetch.batch.events_left
  local first_parked = call('XPENDING', log, group, '-', '+', 1, PARKED)[1]
  if not first_parked then
    return
  end
  local earlier = call('XPENDING', log, group, '-', first_parked[ID], wanted, WAITING)
  if #earlier == wanted then -- there are already enough unparked events to fill this fetch
    return
  end
  local rows = call('XPENDING', log, group, '-', '+', PAGE, PARKED)
  local sequences = sequences_of(rows)
  local known = find_parked(fetch.lanes, sequences)
  for i, sequence in ipairs(sequences) do
    local event = known[sequence]
    local due = event and event.due > fetch.now and event.due or AT_ONCE
    set_pending(log, group, WAITING, {sequence}, due, rows[i][FAILURES])
  end
  change_lanes(fetch.lanes, sequences)
end

local function needs_lanes(fetch)
  local progress = fetch.progress
  if fetch.round_robin and progress.position < progress.last then
    return true
  end
  local is_worth_counting = min(progress.next_retry, progress.next_expiry) <= fetch.now or progress.has_behind
  if not is_worth_counting then
    return false
  end
  local _, waiting = list_waiting_owners(fetch)
  if fetch.round_robin then -- only the lanes enforce per-key rate limits, so even a single event must be parked
    return waiting > 0
  end
  return waiting > MOST_WAITING
end

-- prepare_lanes returns the lanes and, if they need rebuilding, the sequence to rebuild after. The stored field "ranks"
-- records how the lanes are sorted, which must match the group's ordering.
local function prepare_lanes(fetch)
  local progress, lane_keys = fetch.progress, fetch.lane_keys
  local ranks = progress.orders_keys and 'sequence' or 'due'
  local lanes = lanes_of(ranks, lane_keys)
  if not fetch.lanes then -- parking is starting, so any existing index is stale
    call('UNLINK', unpack(lane_keys))
    call('HDEL', fetch.state, 'sorted')
    call('HSET', fetch.state, 'ranks', ranks)
    return lanes, nil
  elseif ranks ~= progress.lane_order then -- the group's ordering has changed
    call('UNLINK', lanes.members, lanes.turns)
    call('HSET', fetch.state, 'ranks', ranks)
    return lanes, 0
  elseif progress.rebuilt_through then -- an earlier fetch started a rebuild
    return lanes, progress.rebuilt_through
  elseif call('EXISTS', unpack(lane_keys)) < #lane_keys then -- one of the index's Redis keys was lost
    call('UNLINK', lanes.members, lanes.turns)
    return lanes, 0
  end
  return lanes, nil
end

-- begin_parking builds the lanes and parks waiting events. If it has to leave work for later fetches, it sets
-- fetch.must_park_more and reduces how much this fetch may lease.
local function begin_parking(fetch)
  local batch = fetch.batch
  begin_writes(fetch.state)
  local lanes, rebuild_after = prepare_lanes(fetch)
  fetch.lanes = lanes
  if rebuild_after then
    fetch.must_park_more = rebuild_lanes(fetch, rebuild_after)
  end
  if not fetch.must_park_more then
    fetch.must_park_more = park_waiting(fetch)
  end
  if fetch.must_park_more and fetch.progress.orders_keys then
    Batch.limit_room(batch, 0) -- a key's first event is unknown until all events are in the lanes
  elseif fetch.must_park_more then
    -- Parking has to outpace leasing, because Redis 8 walks past all the unparked events each time it parks one
    -- (TestParkingKeepsUp).
    Batch.limit_room(batch, PAGE / 2)
  end
end

-- finish_parking parks the result of Keys.list_behind. It returns the earliest time at which a waiting event may be
-- due.
local function finish_parking(fetch, behind, has_leased_new)
  local batch, progress, events = fetch.batch, fetch.progress, {}
  for key, list in pairs(behind) do
    for i, sequence in ipairs(list.sequences) do
      events[#events + 1] = {lane = key, sequence = sequence, failures = list.attempts[i], due = AT_ONCE}
    end
  end
  park_events(fetch, events)

  local new_events_had_turn = has_leased_new or progress.position >= progress.last
  if new_events_had_turn then
    Progress.note_new_served(fetch)
  end
  if fetch.must_park_more then
    Batch.note_partly_parked(batch, PAGE)
  end

  -- Events whose expired lease this fetch ended (decisions.returned) are now waiting, but aren't parked yet.
  local may_wait_outside_lanes = fetch.must_park_more or #fetch.decisions.returned.sequences > 0 or progress.is_ordered
  if may_wait_outside_lanes then
    return AT_ONCE
  end
  local first_score = tonumber(call('ZRANGE', fetch.lanes.turns, 0, 0, 'WITHSCORES')[2]) or NEVER
  return max(AT_ONCE, math.ceil(first_score)) -- negative means due now; a rate-limited key's score ends in .5
end

-- end_parking removes the index once no events are parked.
local function end_parking(fetch)
  if #call('XPENDING', fetch.log, fetch.group, '-', '+', 1, PARKED) > 0 then
    return
  end
  call('UNLINK', unpack(fetch.lane_keys))
  call('HDEL', fetch.state, 'ranks')
  fetch.lanes = nil
end
