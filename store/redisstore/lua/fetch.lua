-- Leases events of one partition. fetch_due.lua says what the script gets and returns.

-- find_quiet_time returns a time up to which no event becomes due. It may return an earlier time than it could.
local function find_quiet_time(only_consumer)
  for _, within in ipairs({60000, 15000, 4000, 1000, 250, 60}) do
    if #list_pending('-', 1, within, only_consumer) == 0 then
      return now + within
    end
  end
  return now
end

-- reject_spent makes dead letters of events that have ended their process too often, or were given up. It returns their part of the reply.
local function reject_spent()
  local sequences, out = {}, {}
  for i, event in ipairs(spent) do
    sequences[i] = event[1]
    out[3 * i - 2], out[3 * i - 1], out[3 * i] = event[1], event[2], event[3] == GIVEN_UP and 1 or 0
  end
  remove_pending(log, group, sequences)
  add_dead_letters(dead, spent, now)
  remove_fields(reasons, sequences)
  remove_fields(strikes, sequences)
  change_field('floor', find_frontier(log, group, position))
  return out
end

-- find_suspect returns the next suspect that nobody has leased. In an ordered group, it must be the first event.
local function find_suspect()
  if per_key then
    return find_suspect_by_key()
  end
  local p = call('XPENDING', log, group, '-', '+', 1, SUSPECT)[1]
  if not p then
    suspects = NEVER
  elseif not ordered or find_frontier(log, group, position) == sequence_of(p[1]) - 1 then
    return sequence_of(p[1]), p[4] + 1
  end
end

-- lease_again leases the events that were taken, and removes their marks.
local function lease_again()
  local sequences, out = {}, {}
  for i, event in ipairs(again) do
    sequences[i] = event[2]
  end
  local found = load_fields(reasons, sequences)
  for attempt, list in pairs(by_attempt) do
    for_each_page(list, function(page)
      set_pending(log, group, consumer, page, expires, token * ATTEMPTS + attempt, 'JUSTID')
    end)
  end
  local fields, only_marked = load_fields(strikes, sequences), {}
  for i, event in ipairs(again) do
    local sequence = event[2]
    local mark = fields[sequence] and parse_mark(fields[sequence])
    out[5 * i - 4], out[5 * i - 3], out[5 * i - 2], out[5 * i - 1], out[5 * i] = event[1], found[sequence] or '', sequence, event[3], mark or ''
    if mark and count_strikes(fields[sequence]) > 0 then
      call('HSET', strikes, sequence, count_strikes(fields[sequence]))
    elseif mark then
      only_marked[#only_marked + 1] = sequence
    end
  end
  remove_fields(strikes, only_marked)
  return out
end

-- end_old_leases ends the leases that have expired if this fetch has leased an earlier event with the same key, or found that it is a suspect.
-- Otherwise the process that had both could still renew or finish the later one.
local function end_old_leases()
  if per_key ~= 0 or lapses > now then
    return
  end
  local n = #suspected
  for key, b in pairs(blockers) do
    if b and (leased_keys[key] or hidden_keys[key]) then
      for _, p in pairs(b.expired) do
        take_expired(p, true)
      end
      b.expired = {} -- a fetch of suspects comes here twice
    end
  end
  if #suspected > n then
    set_waiting(log, group, SUSPECT, {unpack(suspected, n + 1)}, {unpack(suspected_attempts, n + 1)}, NEVER)
    suspects = 0
  end
  set_waiting(log, group, WAITING, returned, returned_attempts, 0)
end

-- save_strikes comes after other writes, because a server that is out of memory refuses it as the first.
local function save_strikes()
  for_each_page(struck, function(page)
    call('HSET', strikes, unpack(page))
  end)
  struck = {}
end

-- finish_missing finishes the events that are missing. Trim keeps pending events and Erase finishes them, so somebody has deleted these.
local function finish_missing()
  remove_pending(log, group, missing)
  remove_fields(reasons, missing)
  remove_fields(strikes, missing)
  skipped, deleted = skipped + #missing, deleted + #missing
  change_field('floor', find_frontier(log, group, position))
end

-- lease_suspect leases a suspect, if there is one.
local function lease_suspect()
  local sequence, attempt = find_suspect()
  if not sequence then
    return {}
  end
  deliver_again(sequence, attempt)
  local key = per_key and key_at(sequence)
  if key then
    take_key(key, sequence)
  end
  local out = lease_again()
  if #out > 0 then
    call('HSET', strikes, sequence, count_strikes(call('HGET', strikes, sequence)) .. ALONE)
  end
  if #suspected == 1 and suspected[1] == sequence then
    suspects = tonumber(saved.suspects or NEVER) -- the others stay hidden
  end
  return out
end

-- skip_removed moves the group to the first event that the log has. It has missed the events before it, unless it has had them before.
local function skip_removed()
  if position < oldest - 1 then
    missed = max(0, oldest - 1 - max(position, cursor))
    skipped = skipped + oldest - 1 - position
    position = oldest - 1
  end
end

-- count_gap counts the events that somebody has deleted among some that the log does not have. A replay does not count them again.
local function count_gap(first, last)
  first = max(first, cursor + 1, oldest)
  if first <= last then
    deleted = deleted + last - first + 1 - call('ZCOUNT', erased, first, last)
  end
end

-- move_before passes the gap before an entry. It returns false if somebody else has added the entry.
local function move_before(id)
  if string.sub(id, -2) ~= '-0' then
    return false
  end
  local last = sequence_of(id) - 1
  count_gap(position + 1, last)
  position = last
  return true
end

-- places_of returns the first sequence of entries that are in a row, or else all sequences.
local function places_of(ids)
  if #ids > 0 and sequence_of(ids[#ids]) - sequence_of(ids[1]) == #ids - 1 then
    return sequence_of(ids[1])
  end
  local sequences = {}
  for i = 1, #ids do
    sequences[i] = tonumber(string.sub(ids[i], 1, -3))
  end
  return sequences
end

-- lease_new leases new events whose key is free, and returns them with their places. It passes over events that are no longer in the log. Its inner
-- loop is much of what an event costs the server, so it calls few functions, and keeps the IDs: Redis takes long to turn a number into text.
local function lease_new()
  local before, passed, ids, out, n = position, 0, {}, {}, 0
  local is_busy, busy_keys, must_stop = {}, 0, false
  local fitting = bytes_left < NEVER and 4 or PAGE -- how many events probably fit into the limit in bytes
  while left > 0 and position < high and passed < MOST_PASSED and not must_stop do
    local count = min(per_key and max(left, 100) or left, PAGE, fitting)
    local entries = call('XRANGE', log, position + 1, format_integer(high) .. '-0', 'COUNT', count)
    local found, bytes = per_key and read_keys(entries), 1
    local complete = #entries > 0 and sequence_of(entries[#entries][1]) == position + #entries -- then the place says which sequence it is
    for i = 1, #entries do
      local entry = entries[i]
      local id, fields = entry[1], entry[2]
      if complete or move_before(id) then
        local key, event = found and found[i], fields[1] == 'e' and fields[2] or ''
        local is_chosen = not key or choose_new(position + 1, key)
        position, bytes = position + 1, bytes + #event
        if is_chosen then
          n, left, bytes_left = n + 1, left - 1, bytes_left - #event
          ids[n], out[n] = id, event
          if left == 0 or bytes_left <= 0 then
            left, must_stop = 0, true
            break
          end
        else
          local is_only_parked = has_lane[key] and not (blockers[key] and blockers[key].in_flight > 0) -- then no other fetch has the key
          passed, busy_keys = passed + 1, busy_keys + ((is_busy[key] or is_only_parked) and 0 or 1)
          is_busy[key], must_stop = true, busy_keys == MOST_BUSY_KEYS
          if must_stop then
            break
          end
        end
      end
    end
    if #entries < count and not must_stop then
      count_gap(position + 1, high)
      position = high
    end
    fitting = max(2, floor(bytes_left * #entries / bytes) + 1)
  end
  for_each_page(ids, function(page)
    set_pending(log, group, consumer, page, expires, token * ATTEMPTS + 1, 'FORCE', 'JUSTID')
  end)
  skipped = skipped + position - before - n
  return out, places_of(ids)
end

-- is_compared returns whether Rheo has compared the next new events with the filter. Another fetch may have passed some of them meanwhile. If
-- they were then replayed, Rheo must compare again, because the filter does not apply to them. It must also if it has read the log of another
-- server, before a failover, or if events that come again have used a part of the limit in bytes.
local function is_compared()
  if #ARGV < SELECTION or #again > 0 then
    return false
  end
  local after, through, last = tonumber(ARGV[SELECTION]), tonumber(ARGV[SELECTION + 1]), tonumber(ARGV[SELECTION + 2])
  local beginning = ARGV[SELECTION + 3]
  return through > position and through <= high and (after == position or after < position and position >= cursor)
    and (last == 0 or string.sub(event_at(last) or '', 1, #beginning) == beginning)
end

-- count_selected_gaps counts the events up to a sequence that Rheo has not found in the log.
local function count_selected_gaps(through)
  for first, last in string.gmatch(ARGV[SELECTION + 4], '(%d+):(%d+)') do
    count_gap(max(tonumber(first), position + 1), min(tonumber(last), through))
  end
end

-- lease_selected leases the new events that the filter selects, passes the others, and returns the sequences.
local function lease_selected()
  local sequences, through, last = {}, tonumber(ARGV[SELECTION + 1]), position
  for i = SELECTION + 5, #ARGV do
    local sequence = tonumber(ARGV[i])
    if sequence > position then
      if #sequences == left then
        through = last
        break
      end
      last = sequence
      local chosen = true
      if per_key then
        local key = key_at(sequence)
        look_at_keys({key})
        chosen = not key or choose_new(sequence, key)
      end
      if chosen then
        sequences[#sequences + 1] = sequence
      end
    end
  end
  local leased = {}
  for_each_page(sequences, function(page)
    local ids = set_pending(log, group, consumer, page, expires, token * ATTEMPTS + 1, 'FORCE', 'JUSTID')
    for _, id in ipairs(ids) do
      leased[#leased + 1] = sequence_of(id)
    end
    for _, sequence in ipairs(list_missing(page, ids)) do
      count_gap(sequence, sequence)
    end
  end)
  count_selected_gaps(through)
  skipped = skipped + through - position - #leased
  position = through
  return leased
end

-- remove_gone_consumers removes Redis consumers that are no longer used. Each process may have a name of its own.
local function remove_gone_consumers()
  local GONE_AFTER = 86400000 -- ms for which such a consumer has done nothing
  for _, fields in ipairs(call('XINFO', 'CONSUMERS', log, group)) do
    local c = {}
    for i = 1, #fields, 2 do
      c[fields[i]] = fields[i + 1]
    end
    local is_gone = c.idle > GONE_AFTER and c.name ~= WAITING and c.name ~= SUSPECT or string.sub(c.name, 1, #BEHIND) == BEHIND
    if c.pending == 0 and is_gone then
      call('XGROUP', 'DELCONSUMER', log, group, c.name)
    end
  end
end

-- park_new parks new events without a lease, so that their keys take turns. It returns false if Rheo must first compare them with the filter.
local function park_new()
  local MOST_BYTES, STEP = 8 * 1024 * 1024, 25 -- it reads whole events, and other clients wait meanwhile
  local events, bytes = {}, 0
  local function add(sequence, event)
    events[#events + 1], bytes = {sequence = sequence, lane = key_of(event) or NO_KEY, attempts = 0, due = now}, bytes + #event
  end
  skip_removed()
  local first = position
  if is_compared() then
    for i = SELECTION + 5, #ARGV do
      local sequence = tonumber(ARGV[i])
      if sequence > position then
        add(sequence, event_at(sequence) or '')
      end
    end
    count_selected_gaps(tonumber(ARGV[SELECTION + 1]))
    position = tonumber(ARGV[SELECTION + 1])
  elseif has_filter or #ARGV >= SELECTION then
    return position >= high
  end
  for _ = 1, (has_filter or #ARGV >= SELECTION) and 0 or math.ceil(min(in_turn.new, PAGE) / STEP) do
    if position >= high or bytes > MOST_BYTES then
      break
    end
    local entries = call('XRANGE', log, position + 1, format_integer(high) .. '-0', 'COUNT', STEP)
    for _, entry in ipairs(entries) do
      if move_before(entry[1]) then
        position = position + 1
        add(position, event_of(entry))
      end
    end
    if #entries < STEP then
      count_gap(position + 1, high)
      position = high
    end
  end
  park_events(events)
  skipped = skipped + position - first - (position < high and 0 or #events)
  return true
end

local took_all, scanned = true, nil
local before, comparison = position, {}
if ordered then
  if is_leased() then
    return leased_nothing(0)
  end
  prepare_lanes()
  took_all = take_in_order()
else
  prepare_lanes()
  if in_turn and position < high and unparked == 0 and not park_new() then
    left, comparison = 0, {position, cursor, stored_filter == ARGV[10] and 1 or 0}
  end
  if lapses <= now then
    scanned = 'all'
  elseif waits <= now and not alone and not lanes then
    scanned = WAITING
  end
  if per_key then
    took_all = take_due_by_key(scanned)
  elseif scanned then
    took_all = take_due_events(take_event, scanned ~= 'all' and scanned or nil)
  end
  if lanes and took_all and not alone and (in_turn or #ARGV < SELECTION) then
    take_from_lanes()
  end
end

end_old_leases()
local rejected, redelivered, new, places = {}, {}, {}, {}
if #spent > 0 then
  rejected = reject_spent()
end
if #suspected > 0 then
  for _, sequence in ipairs(set_waiting(log, group, SUSPECT, suspected, suspected_attempts, NEVER)) do
    missing[#missing + 1] = sequence
  end
  suspects = 0
end
if #again > 0 then
  redelivered = lease_again()
end
save_strikes()
local reports_suspects = not alone and (#suspected > 0 or suspects <= now and find_suspect() ~= nil)
if reports_suspects then
  suspects = now + SUSPECT_DELAY
elseif alone and suspects < NEVER and (unparked == 0 or per_key ~= 0) then
  redelivered = lease_suspect()
  end_old_leases()
  save_strikes()
end
for lease in pairs(ended) do
  call('HDEL', batches, format_integer(lease))
end
local may_lease_new = (took_all or not ordered and not per_key) and not alone and (ordered or not in_turn)
if may_lease_new and left > 0 and (position < high or cursor > position) then
  skip_removed()
  if not has_filter and #ARGV < SELECTION then
    new, places = lease_new()
  elseif is_compared() then
    places = lease_selected()
  elseif position < high then
    comparison = {position, cursor, stored_filter == ARGV[10] and 1 or 0}
  end
  if position == high and cursor > high then
    position = cursor -- the group begins after an event that does not exist yet
  end
end
local leased = #redelivered + #new + (#new == 0 and #places or 0)
if leased == 0 and position ~= before and call('EXISTS', log) == 0 then -- the events are not missing one by one
  return missing_key('LOSTLOG', log)
end
if #new > 1 and type(places) == 'number' then
  call('HSET', batches, ARGV[3], format_integer(places) .. ':' .. format_integer(places + #new - 1))
end
if per_key then
  save_keys()
end
local next_parked = lanes and finish_lanes(leased > #redelivered)
if #missing > 0 then
  finish_missing()
end
if lanes then
  close_lanes()
end
if position ~= before then
  set_position(log, group, position)
  change_field('position', position)
  if position > cursor then
    change_field('cursor', position)
  end
end
missed = missed + deleted
if missed > 0 then
  change_field('missed', missed + tonumber(call('HGET', state, 'missed') or 0))
end
if took_all and (ordered or scanned == 'all') then
  lapses = find_quiet_time()
  waits = lapses
elseif took_all and scanned then
  waits = find_quiet_time(WAITING)
end
waits = next_parked or waits
if waits ~= tonumber(saved.waits) then
  change_field('waits', waits)
end
if leased > 0 then
  lapses = min(lapses, expires)
end
if format_lapses(lapses, lanes) ~= saved.lapses then
  change_field('lapses', format_lapses(lapses, lanes))
end
if suspects ~= tonumber(saved.suspects or NEVER) then
  change_field('suspects', suspects)
end
if sweep <= now and (leased > 0 or scanned) then
  remove_gone_consumers()
  change_field('sweep', now + SWEEP_PAUSE)
end
if #changes > 0 then
  -- A server that is out of memory refuses a script whose first write may need memory. If the script has leased nothing, it can
  -- do without this write.
  local write = (#spent + #missing + leased > 0 or position ~= before) and call or redis.pcall
  write('HSET', state, unpack(changes))
end
if leased == 0 then
  call('HDEL', state, '') -- changes nothing, but fails on a former master, whose log may be shorter than that of the new one
end
local numbers = {high, reports_suspects and 1 or 0, skipped, missed, deleted, key_waits and 1 or 0, position, unpack(comparison)}
return {expires, redelivered, new, places, rejected, numbers, saved.limits or '', leased > 0 and saved.ordered or nil}
