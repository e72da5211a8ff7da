-- This is the third part of the script of a fetch: it parks events, and takes them from their lanes in turn. lanes.lua explains the keys.
local unparked = 0 -- events that the fetch has looked at, if it has left others that it must still park

-- Lua allows a script 200 local names, so two blocks hide those that the other parts do not need.
local prepare_lanes, finish_lanes, close_lanes, take_from_lanes, park_events
do
  -- add_parked puts events into their lanes. Each has a lane, a sequence, a cause and a due time.
  local function add_parked(events)
    for_each_page(events, function(page)
      local sequences = {}
      for i, e in ipairs(page) do
        sequences[i] = e.sequence
      end
      change_lanes(lanes, sequences, page)
    end)
  end

  -- park_events parks events that have their attempts in place of a cause, and is_delayed if they wait for a time.
  function park_events(events)
    local sequences, attempts, is_missing, found = {}, {}, {}, {}
    for i, e in ipairs(events) do
      sequences[i], attempts[i], e.cause = e.sequence, e.attempts, cause_of(e.attempts, e.is_delayed)
    end
    -- All get the delivery time 0. Redis 8 sorts the pending list by that time, and would walk past parked events to insert a lease.
    for _, sequence in ipairs(set_waiting(log, group, PARKED, sequences, attempts, 0, 'FORCE')) do
      missing[#missing + 1], is_missing[sequence] = sequence, true
    end
    for _, e in ipairs(events) do
      found[#found + 1] = not is_missing[e.sequence] and e or nil
    end
    add_parked(found)
  end

  -- list_waiting_consumers returns the Redis consumers with events that a fetch can park, and how many events they have.
  local function list_waiting_consumers()
    local names, count = {}, 0
    for _, c in ipairs(call('XPENDING', log, group)[4] or {}) do
      if c[1] == WAITING or c[1] ~= PARKED and string.sub(c[1], 1, #BEHIND) == BEHIND then
        names[#names + 1], count = c[1], count + c[2]
      end
    end
    return names, count
  end

  -- park_waiting parks up to PAGE events.
  local function park_waiting()
    local events = {}
    for _, name in ipairs(saved.behind == '1' and list_waiting_consumers() or {WAITING}) do
      local list = #events < PAGE and call('XPENDING', log, group, '-', '+', PAGE - #events, name) or {}
      local listed_at = name == WAITING and list[1] and find_list_time(log, group, list[1])
      for _, p in ipairs(list) do
        local e = {sequence = sequence_of(p[1]), attempts = p[4], due = in_turn and 0 or now} -- in turn, it keeps its place
        e.lane = listed_at and (key_at(e.sequence) or NO_KEY) or string.sub(name, #BEHIND + 1)
        if listed_at and has_delay(p, listed_at) then
          e.due, e.is_delayed = listed_at - p[3] + TEN_YEARS, true
        end
        events[#events + 1] = e
      end
    end
    park_events(events)
    if #events == PAGE then
      unparked = PAGE
    elseif saved.behind == '1' then
      saved.behind, sweep = false, 0
      call('HDEL', state, 'behind')
    end
  end

  -- sort_again builds the lanes again, up to PAGE events in each fetch. That is needed if the ordering has changed, or if Redis has lost a key.
  local function sort_again()
    local list, sequences, events = call('XPENDING', log, group, saved.sorted + 1, '+', PAGE, PARKED), {}, {}
    for i, p in ipairs(list) do
      sequences[i] = sequence_of(p[1])
    end
    local found = find_parked(lanes, sequences)
    for i, sequence in ipairs(sequences) do
      events[i] = found[sequence] or {lane = key_at(sequence) or NO_KEY, sequence = sequence, cause = cause_of(list[i][4]), due = now}
    end
    add_parked(events)
    if #sequences == PAGE then
      unparked = PAGE
      call('HSET', state, 'sorted', sequences[PAGE])
    else
      call('HDEL', state, 'sorted')
    end
  end

  -- return_parked makes the first parked events wait as if they were few. An ordered partition takes them in the order of the pending list. The
  -- others stay parked until their turn is near: Redis 8 would walk past them to insert a lease.
  local function return_parked()
    local first = call('XPENDING', log, group, '-', '+', 1, PARKED)[1]
    if not first or #call('XPENDING', log, group, '-', first[1], left, WAITING) == left then
      return
    end
    local list, sequences = call('XPENDING', log, group, '-', '+', PAGE, PARKED), {}
    for i, p in ipairs(list) do
      sequences[i] = sequence_of(p[1])
    end
    local found = find_parked(lanes, sequences)
    for i, sequence in ipairs(sequences) do
      local due = found[sequence] and found[sequence].due or 0
      set_pending(log, group, WAITING, {sequence}, due > now and due or 0, list[i][4], 'JUSTID')
    end
    change_lanes(lanes, sequences)
  end

  -- prepare_lanes parks what waits, if that is much or if other events are parked.
  function prepare_lanes()
    if ordered then
      return lanes and return_parked()
    end
    local may_be_many = min(waits, lapses) <= now or saved.behind == '1'
    local needs_lanes = in_turn and position < high or may_be_many and not lanes and select(2, list_waiting_consumers()) > (in_turn and 0 or MOST_WAITING)
    if not lanes and not needs_lanes then
      return
    end
    call('HDEL', state, '') -- changes nothing, but after it a server that is out of memory accepts the other writes
    local ranks = per_key == 0 and 'sequence' or 'due'
    if not lanes then
      call('UNLINK', unpack(KEYS, 9, 11))
      call('HDEL', state, 'sorted')
      saved.sorted, saved.ranks = false, false
    elseif ranks ~= saved.ranks or not saved.sorted and call('EXISTS', unpack(KEYS, 9, 11)) < 3 then
      call('UNLINK', lanes.members, lanes.turns)
      saved.sorted = 0
    end
    if ranks ~= saved.ranks then
      call('HSET', state, 'ranks', ranks)
    end
    lanes = open_lanes(ranks, unpack(KEYS, 9, 11))
    if saved.sorted then
      sort_again()
    end
    if unparked == 0 then
      park_waiting()
    end
    if unparked > 0 and per_key == 0 then
      left = 0 -- until the lanes have all events, nobody knows which one comes first for its key
    elseif unparked > 0 then
      left = min(left, PAGE / 2) -- so that parking keeps up: Redis 8 walks past all unparked events for each one that it parks
    end
  end

  -- finish_lanes parks the new events whose key is busy, and returns when the next fetch may find a parked event.
  function finish_lanes(has_leased_new)
    local events = {}
    for key, sequences in pairs(behind) do
      for i, sequence in ipairs(sequences) do
        events[#events + 1] = {lane = key, sequence = sequence, attempts = behind_attempts[key][i], due = now}
      end
    end
    park_events(events)
    if saved.odd ~= '1' and (has_leased_new or position >= high) then
      change_field('odd', 1)
    end
    skipped = skipped + unparked
    if unparked > 0 or #returned > 0 or ordered then
      return 0
    end
    return max(0, math.ceil(tonumber(call('ZRANGE', lanes.turns, 0, 0, 'WITHSCORES')[2]) or NEVER))
  end

  -- close_lanes removes the keys if nothing is parked any more. Then older versions can fetch again.
  function close_lanes()
    if #call('XPENDING', log, group, '-', '+', 1, PARKED) == 0 then
      call('UNLINK', unpack(KEYS, 9, 11))
      call('HDEL', state, 'ranks')
      lanes = nil
    end
  end
end

do
  local last_turn

  -- next_turn returns a score behind all lanes of the queue.
  local function next_turn()
    last_turn = (last_turn or tonumber(call('ZREVRANGEBYSCORE', lanes.turns, '(0', '-inf', 'WITHSCORES', 'LIMIT', 0, 1)[2]) or -2 ^ 52) + 1
    return last_turn
  end

  -- wake_lanes puts lanes into the queue in the order in which they have become due, and returns whether there were any.
  local function wake_lanes(count)
    local args = {}
    for i, lane in ipairs(call('ZRANGEBYSCORE', lanes.turns, 0, now, 'LIMIT', 0, count)) do
      args[2 * i - 1], args[2 * i] = next_turn(), lane
    end
    return #args > 0 and call('ZADD', lanes.turns, unpack(args))
  end

  -- key_of_lane returns the key of a lane if the rules for keys apply to it.
  local function key_of_lane(lane)
    return per_key and lane ~= NO_KEY and lane
  end

  -- find_closed_time returns the time before which the key of a lane gets nothing, or 0.
  local function find_closed_time(lane)
    local at = in_turn and string.find(ARGV[13], lane, 1, true)
    return at and tonumber(string.match(ARGV[13], '^:(%d+)', at + #lane)) or 0
  end

  -- check_lane returns whether a lane of the queue has an event for this fetch, and whether it stays in the queue.
  local function check_lane(lane)
    local key = key_of_lane(lane)
    local head = read_lane(lanes, lane, 1)[1]
    if not head then
      call('ZREM', lanes.turns, lane)
      return false, false
    end
    local sequence, due = parse_member(lanes, head)
    if due > now then
      call('ZADD', lanes.turns, due, lane)
      return false, false
    elseif find_closed_time(lane) > now then
      call('ZADD', lanes.turns, find_closed_time(lane) - 0.5, lane)
      return false, false
    elseif key and not is_unblocked(key, sequence) then
      key_waits = true
      return false, true
    end
    return true, true
  end

  -- find_free_lanes returns the first lanes of the queue that have an event for this fetch. It steps over those whose key is busy. Each of these has an
  -- event in flight or a suspect, so their number does not grow with the events that wait.
  local function find_free_lanes(count)
    local free, seen, page = {}, 0, min(PAGE, max(count, 16))
    wake_lanes(page)
    repeat
      local names = call('ZRANGEBYSCORE', lanes.turns, '-inf', '(0', 'LIMIT', seen, page)
      for _, lane in ipairs(names) do
        if per_key then
          look_at_keys({key_of_lane(lane)})
        end
        local is_free, stays = check_lane(lane)
        free[#free + 1], seen = is_free and lane or nil, seen + (stays and 1 or 0)
        if #free == count then
          return free
        end
      end
    until #names < page and not wake_lanes(page)
    return free
  end

  -- take_from_lane takes up to count events, moves the lane to the end of the queue, and returns whether it may have more.
  local function take_from_lane(lane, count, has_room)
    local key, members, sequences = key_of_lane(lane), read_lane(lanes, lane, count + 1), {}
    local sequence, due
    local have_all_failed = true
    for i = 1, #members do
      sequence, due = parse_member(lanes, members[i])
      if i > count or due > now or not has_room() or key and not is_unblocked(key, sequence) then
        break
      end
      sequences[i] = sequence
      local p, before = call('XPENDING', log, group, sequence, sequence, 1, PARKED)[1], #again
      have_all_failed = have_all_failed and p and p[4] > 0
      if p then
        deliver_again(sequence, p[4] + 1)
      else
        skipped = skipped + 1
      end
      if key and #again > before then
        take_key(key, sequence)
      end
    end
    if #sequences == 0 then
      return false
    end
    call('ZREM', lanes.members, unpack(members, 1, #sequences))
    if not have_all_failed then
      count_causes(lanes, find_parked(lanes, sequences), -1)
    end
    call('HDEL', lanes.parked, unpack(sequences))
    if #sequences == #members then
      has_lane[lane] = nil
      call('ZREM', lanes.turns, lane)
      return false
    end
    call('ZADD', lanes.turns, due > now and due or next_turn(), lane)
    return due <= now
  end

  -- take_from_lanes gives each lane an equal share, and leaves half of the fetch to new events. These get an odd place until one of them was
  -- leased or the log ends, and then the lanes get it once. So a consumer with one free handler also gets past a flood.
  function take_from_lanes()
    local kept = (ARGV[12] == '1' or in_turn) and 0 or min(max(0, high - position), floor((left + (saved.odd == '1' and 0 or 1)) / 2))
    local kept_bytes, before, skipped_before = kept > 0 and bytes_left / 2 or 0, left, skipped
    local function has_room()
      return left > kept and bytes_left > kept_bytes and skipped - skipped_before < PAGE
    end
    local open = has_room() and find_free_lanes(left - kept) or {}
    local taken = {} -- how many events each lane has had
    while #open > 0 and has_room() do
      local more = {}
      for i, lane in ipairs(open) do
        local allowed = in_turn and lane ~= NO_KEY and in_turn.per_key - (taken[lane] or 0) or NEVER
        local share = min(PAGE, allowed, math.ceil((left - kept) / (#open - i + 1)))
        taken[lane] = (taken[lane] or 0) + share
        more[#more + 1] = has_room() and take_from_lane(lane, share, has_room) and share < allowed and lane or nil
      end
      open = more
    end
    table.sort(again, function(a, b) return a[2] < b[2] end)
    if left < before and saved.odd == '1' then
      change_field('odd', 0)
    end
  end
end
