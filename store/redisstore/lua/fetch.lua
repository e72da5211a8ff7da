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

-- reject_spent makes dead letters of events that have ended their process too often. It returns their sequences and attempts.
local function reject_spent()
  local sequences, out = {}, {}
  for i, event in ipairs(spent) do
    sequences[i] = event[1]
    out[2 * i - 1], out[2 * i] = event[1], event[2]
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

-- lease_again leases the events that were taken. If the log no longer has an event, it notes it as missing.
local function lease_again()
  local sequences, entries, out = {}, {}, {}
  for i, event in ipairs(again) do
    sequences[i] = event[2]
  end
  local found = load_fields(reasons, sequences)
  for attempt, list in pairs(by_attempt) do
    for_each_page(list, function(page)
      for _, entry in ipairs(set_pending(log, group, consumer, page, expires, token * ATTEMPTS + attempt)) do
        if entry then
          entries[sequence_of(entry[1])] = entry
        end
      end
    end)
  end
  local n = 0
  for _, event in ipairs(again) do
    local entry = entries[event[2]]
    if entry then
      out[n + 1], out[n + 2], out[n + 3], out[n + 4] = event[1], found[event[2]] or '', entry[1], event_of(entry)
      n = n + 4
    else
      missing[#missing + 1] = event[2]
    end
  end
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
    for _, p in pairs(b and (leased_keys[key] or hidden_keys[key]) and b.expired or {}) do
      take_expired(p, true)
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

-- finish_missing finishes the events that are missing.
local function finish_missing()
  remove_pending(log, group, missing)
  remove_fields(reasons, missing)
  remove_fields(strikes, missing)
  skipped = skipped + #missing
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
    suspects = tonumber(saved[7] or NEVER) -- the others stay hidden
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

-- lease_new leases new events, and returns them with their places. It passes over events that are no longer in the log.
local function lease_new()
  local first, out, ids, size = position + 1, {}, nil, 0
  while left > 0 and position < high do
    local n = min(left, high - position, PAGE)
    local args = {'XCLAIM', log, group, consumer, 0}
    for i = 1, n do
      args[5 + i] = position + i
    end
    args[n + 6], args[n + 7], args[n + 8], args[n + 9] = 'TIME', delivery_time(expires), 'RETRYCOUNT', token * ATTEMPTS + 1
    args[n + 10], args[n + 11] = 'FORCE', 'JUSTID'
    call(unpack(args))
    local entries = call('XRANGE', log, position + 1, position + n)
    if #entries ~= n and not ids then
      ids = {}
      for i = 1, size do
        ids[i] = format_integer(first + i - 1) .. '-0'
      end
    end
    for i = 1, #entries do
      local entry = entries[i]
      out[size + i] = event_of(entry)
      if ids then
        ids[size + i] = entry[1]
      end
    end
    size, position, left = size + #entries, position + n, left - #entries
    if #entries == 0 then
      local next = call('XRANGE', log, position + 1, '+', 'COUNT', 1)[1]
      position = next and min(sequence_of(next[1]) - 1, high) or high
    end
  end
  skipped = skipped + position + 1 - first - size
  return out, ids or first
end

-- lease_new_by_key does the same, but only for events whose key is free.
local function lease_new_by_key()
  local before, passed, sequences, out, n = position, 0, {}, {}, 0
  local is_busy, busy_keys, must_stop = {}, 0, false
  while left > 0 and position < high and passed < MOST_PASSED and not must_stop do
    local count = max(min(left, PAGE), 100)
    local entries = call('XRANGE', log, position + 1, high, 'COUNT', count)
    local texts, found = read_entries(entries)
    local first = #entries > 0 and sequence_of(entries[1][1])
    local complete = first and sequence_of(entries[#entries][1]) == first + #entries - 1 -- then the place says which sequence it is
    for i = 1, #entries do
      local sequence, key = complete and first + i - 1 or sequence_of(entries[i][1]), found[i]
      local chosen = not key or choose_new(sequence, key)
      if chosen then
        n, left = n + 1, left - 1
        sequences[n], out[n] = sequence, texts[i]
      elseif chosen == nil then
        must_stop = true
        break
      else
        passed, busy_keys = passed + 1, busy_keys + (is_busy[key] and 0 or 1)
        is_busy[key] = true
      end
      position = sequence
      must_stop = left == 0 or busy_keys == MOST_BUSY_KEYS
      if must_stop then
        break
      end
    end
    if #entries < count and not must_stop then
      position = high
    end
  end
  for_each_page(sequences, function(page)
    set_pending(log, group, consumer, page, expires, token * ATTEMPTS + 1, 'FORCE', 'JUSTID')
  end)
  skipped = skipped + position - before - n
  if n > 0 and sequences[n] - sequences[1] == n - 1 then
    return out, sequences[1]
  end
  local ids = {}
  for i = 1, n do
    ids[i] = format_integer(sequences[i]) .. '-0'
  end
  return out, ids
end

-- is_compared returns whether Rheo has compared the next new events with the filter. Another fetch may have passed some of them meanwhile. If
-- they were then replayed, Rheo must compare again, because the filter does not apply to them.
local function is_compared()
  if #ARGV < FIRST_SELECTED - 1 then
    return false
  end
  local after, through = tonumber(ARGV[FIRST_SELECTED - 2]), tonumber(ARGV[FIRST_SELECTED - 1])
  return through > position and (after == position or after < position and position >= cursor)
end

-- lease_selected leases the new events that the filter selects, passes the others, and returns the entry IDs.
local function lease_selected()
  local sequences, ids, through, last = {}, {}, tonumber(ARGV[FIRST_SELECTED - 1]), position
  for i = FIRST_SELECTED, #ARGV do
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
      if chosen == nil then
        through = sequence - 1
        break
      elseif chosen then
        sequences[#sequences + 1] = sequence
      end
    end
  end
  for_each_page(sequences, function(page)
    for _, id in ipairs(set_pending(log, group, consumer, page, expires, token * ATTEMPTS + 1, 'FORCE', 'JUSTID')) do
      ids[#ids + 1] = id
    end
  end)
  skipped = skipped + through - position - #ids
  position = through
  return ids
end

-- remove_gone_consumers removes Redis consumers that are no longer used. Each process may have a name of its own.
local function remove_gone_consumers()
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

local took_all, scanned = true, nil
if ordered then
  if is_leased() then
    return {0, {}, {}, {}, {}, 0, 0, 0, 0}
  end
  took_all = take_in_order()
else
  if lapses <= now then
    scanned = 'all'
  elseif waits <= now and not alone then
    scanned = WAITING
  end
  if per_key then
    took_all = take_due_by_key(scanned)
  elseif scanned then
    took_all = take_due_events(take_event, scanned ~= 'all' and scanned or nil)
  end
end

end_old_leases()
local rejected, redelivered, new, places = {}, {}, {}, {}
if #spent > 0 then
  rejected = reject_spent()
end
if #suspected > 0 then
  missing = set_waiting(log, group, SUSPECT, suspected, suspected_attempts, NEVER)
  suspects = 0
end
if #again > 0 then
  redelivered = lease_again()
end
save_strikes()
local reports_suspects = not alone and (#suspected > 0 or suspects <= now and find_suspect() ~= nil)
if reports_suspects then
  suspects = now + SUSPECT_DELAY
elseif alone and suspects < NEVER then
  redelivered = lease_suspect()
  end_old_leases()
  save_strikes()
end
for lease in pairs(ended) do
  call('HDEL', batches, format_integer(lease))
end
if #missing > 0 then
  finish_missing()
end
local before, comparison = position, {}
if (took_all or not ordered and not per_key) and left > 0 and not alone and (position < high or cursor > position) then
  skip_removed()
  if not has_filter then
    new, places = (per_key and lease_new_by_key or lease_new)()
  elseif is_compared() then
    places = lease_selected()
  elseif position < high then
    comparison = {position, cursor, high}
  end
  if position == high and cursor > high then
    position = cursor -- the group begins after an event that does not exist yet
  end
end
local leased = #redelivered + #new + (has_filter and #places or 0)
if #new > 1 and type(places) == 'number' then
  call('HSET', batches, ARGV[3], format_integer(places) .. ':' .. format_integer(places + #new - 1))
end
if per_key then
  save_keys()
end
if position ~= before then
  set_position(log, group, position)
  change_field('position', position)
  if position > cursor then
    change_field('cursor', position)
  end
end
if missed > 0 then
  change_field('missed', missed + tonumber(call('HGET', state, 'missed') or 0))
end
if took_all and (ordered or scanned == 'all') then
  lapses = find_quiet_time()
  change_field('waits', lapses)
elseif took_all and scanned then
  change_field('waits', find_quiet_time(WAITING))
end
if leased > 0 then
  lapses = min(lapses, expires)
end
if lapses ~= tonumber(saved[4]) then
  change_field('lapses', lapses)
end
if suspects ~= tonumber(saved[7] or NEVER) then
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
return {expires, redelivered, new, places, rejected, reports_suspects and 1 or 0, skipped, missed, key_waits and 1 or 0, unpack(comparison)}
