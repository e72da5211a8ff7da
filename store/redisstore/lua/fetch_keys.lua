-- This is the second part of the script of a fetch: the rules for groups that keep the order of each key, or limit how many events of a key are
-- in flight. Package ledger explains them.
--
-- The hash "keys" has the sequences of the events that were leased last, by key. It can also have events that are finished by now, so an event
-- counts only if it is pending.
--
-- An event that only waits because of its key belongs to the Redis consumer BEHIND .. key, and is never due. So other fetches step over it, and
-- list_behind finds it when its key is free. If there are many, they are parked; lanes.lua explains it.
--
-- These keys are digests, because nothing may be left of the key of an erased event. If two keys had the same one, their events would wait for
-- each other without need.
local MOST_PASSED = 1000 -- new events with a busy key after which a fetch does not look further, because other clients wait meanwhile
-- After so many different busy keys, a fetch goes on to the next partition. Another fetch probably has most keys of this one. The few free keys
-- would get far ahead, and then pause until the others have caught up.
local MOST_BUSY_KEYS = 16

local blockers = {}    -- what holds back the events of a key, or false if there is nothing; see find_blockers
local leased_keys = {} -- the sequence that this fetch has leased, or a text with several, by key
local hidden_keys = {} -- keys of which this fetch has found a new suspect
local behind, behind_attempts = {}, {} -- sequences of events that will wait for others, by key, and how often each has failed
local has_lane = {}    -- keys with parked events, if the events of each key are in order
local key_waits = false -- an event waits only because of its key

-- All events before this one are finished or parked, so the fetch need not look them up.
local first_pending = position + 1
if per_key and lanes then
  for _, c in ipairs(call('XPENDING', log, group)[4] or {}) do
    if c[1] ~= PARKED then
      first_pending = min(first_pending, sequence_of(call('XPENDING', log, group, '-', '+', 1, c[1])[1][1]))
    end
  end
elseif per_key then
  first_pending = find_frontier(log, group, position) + 1
end

-- key_at returns the same for a sequence. If the log no longer has the event, it counts as an event without a key.
local function key_at(sequence)
  return key_of(event_at(sequence) or '')
end

local function new_blockers()
  return {
    in_flight = 0, -- how many events are leased
    open = {},     -- events that wait or whose lease has expired, the first one last
    expired = {},  -- the pending entries of the latter, by sequence
    stays = NEVER, -- the first event that this fetch has not taken
    kept = {},     -- events that the hash must still have
  }
end

-- find_blockers looks at the events that were leased last with a key.
local function find_blockers(key, sequences)
  local list, is_listed, b = {}, {}, new_blockers()
  for sequence in string.gmatch(sequences, '%d+') do
    list[#list + 1] = not is_listed[sequence] and tonumber(sequence) or nil -- an event that was leased again is there twice
    is_listed[sequence] = true
  end
  for i = #list, 1, -1 do
    local sequence = list[i]
    local pending, later = {}, 0
    if sequence >= first_pending then
      pending, later = read_pending(sequence, sequence, 1)
    end
    local p = pending[1]
    if not p or p[2] == BEHIND .. key or p[2] == PARKED then -- list_behind or the lane finds these
    elseif is_waiting(p) then
      b.open[#b.open + 1] = sequence
    elseif p[3] - later >= TEN_YEARS + server - now then
      b.open[#b.open + 1], b.expired[sequence] = sequence, p
    else
      b.in_flight, b.kept[#b.kept + 1] = b.in_flight + 1, sequence
      if per_key == 0 then
        break
      end
    end
  end
  return (b.in_flight > 0 or #b.open > 0) and b
end

-- look_at_keys finds out what holds back events with these keys. The list may have false for events without a key.
local function look_at_keys(list)
  local unknown = {}
  for _, key in ipairs(list) do
    if key and blockers[key] == nil then
      unknown[#unknown + 1], blockers[key] = key, false
    end
  end
  for_each_page(unknown, function(page)
    for i, turn in ipairs(lanes and per_key == 0 and call('ZMSCORE', lanes.turns, unpack(page)) or {}) do
      has_lane[page[i]] = turn or nil
    end
    for i, sequences in ipairs(first_pending <= tonumber(saved.position) and call('HMGET', keys, unpack(page)) or {}) do
      if sequences and (tonumber(sequences) or NEVER) >= first_pending then
        blockers[page[i]] = find_blockers(page[i], sequences)
      end
    end
  end)
end

-- is_unblocked returns whether the events that were leased with a key allow another lease. The fetch must have looked at the key before.
local function is_unblocked(key, sequence)
  local b = blockers[key]
  if not b then
    return true
  elseif per_key > 0 then
    return b.in_flight < per_key
  end
  return b.in_flight == 0 and b.stays >= sequence and (b.open[#b.open] or NEVER) >= sequence
end

-- is_free returns whether the fetch may lease an event with a key that is not parked.
local function is_free(key, sequence)
  if has_lane[key] then
    local head = sequence <= position and read_lane(lanes, key, 1)[1]
    if not head or parse_member(lanes, head) < sequence then
      return false
    end
  end
  return is_unblocked(key, sequence)
end

-- remove_open notes that an event no longer holds back others by waiting.
local function remove_open(key, sequence)
  local b = blockers[key]
  if b and b.open[#b.open] == sequence then
    b.open[#b.open] = nil
  end
end

-- join_sequences adds a sequence to one or to a text with several.
local function join_sequences(sequences, sequence)
  if type(sequences) == 'number' then
    sequences = format_integer(sequences)
  end
  return sequences .. ' ' .. format_integer(sequence)
end

-- take_key notes that this fetch leases an event with a key. If the events of a key are in order, it may lease the next one, too.
local function take_key(key, sequence)
  if per_key > 0 then
    blockers[key] = blockers[key] or new_blockers()
    blockers[key].in_flight = blockers[key].in_flight + 1
  elseif blockers[key] then
    remove_open(key, sequence)
  end
  local others = leased_keys[key]
  leased_keys[key] = others and join_sequences(others, sequence) or sequence
end

-- hold_back notes that an event stays as it is. Later ones with the same key wait for it.
local function hold_back(key, sequence)
  blockers[key] = blockers[key] or new_blockers()
  blockers[key].stays = min(blockers[key].stays, sequence)
end

-- put_behind makes an event wait until its key is free.
local function put_behind(key, sequence, attempts)
  behind[key], behind_attempts[key] = behind[key] or {}, behind_attempts[key] or {}
  table.insert(behind[key], sequence)
  table.insert(behind_attempts[key], attempts)
end

-- take_by_key decides about a due event like take_event, but only if its key is free.
local function take_by_key(p)
  if left == 0 or alone and is_waiting(p) then
    return false
  end
  local sequence = sequence_of(p[1])
  local key = p.key or key_at(sequence)
  if not key then
    return take_event(p)
  end
  look_at_keys({key})
  if not is_free(key, sequence) then
    key_waits = true
    hold_back(key, sequence)
    if p[2] == WAITING then
      put_behind(key, sequence, p[4])
    end
    return true
  end
  local leased, suspects_before = #again, #suspected
  local taken = take_event(p)
  if taken and blockers[key] then
    blockers[key].expired[sequence] = nil
  end
  if #again > leased then
    take_key(key, sequence)
  elseif taken and #suspected == suspects_before then
    remove_open(key, sequence) -- it is a dead letter, or missing
  else
    hold_back(key, sequence)
    hidden_keys[key] = taken or nil
  end
  return taken
end

-- list_behind returns the events that wait behind others and whose key may be free now, in order. If no other event is due, it can leave out
-- more of them.
local function list_behind(is_any_due)
  local found, names = {}, {}
  for _, c in ipairs(call('XPENDING', log, group)[4] or {}) do
    if string.sub(c[1], 1, #BEHIND) == BEHIND then
      names[#names + 1] = string.sub(c[1], #BEHIND + 1)
    end
  end
  look_at_keys(names)
  for _, key in ipairs(names) do
    local b = blockers[key]
    local last = '+'
    if b and b.in_flight >= max(per_key, 1) then
      last = 0
    elseif b and per_key == 0 and not is_any_due then -- those after an event that waits for a retry must wait, too
      last = b.open[#b.open] or last
    end
    key_waits = key_waits or last ~= '+'
    if last ~= 0 then
      for _, p in ipairs(call('XPENDING', log, group, '-', last, left, BEHIND .. key)) do
        p.key, p.sequence = key, sequence_of(p[1])
        found[#found + 1] = p
      end
    end
  end
  if #names == 0 then
    change_field('behind', 0)
  end
  table.sort(found, function(a, b) return a.sequence < b.sequence end)
  return found
end

-- take_due_by_key takes due events whose key is free, and returns whether these were all. Scanned says which events can be due: all, those of one
-- Redis consumer, or none if it is nil.
local function take_due_by_key(scanned)
  local waiting, next = not alone and not lanes and saved.behind == '1' and list_behind(scanned ~= nil) or {}, 1
  local function take_waiting(before)
    while waiting[next] and waiting[next].sequence < before do
      if not take_by_key(waiting[next]) then
        return false
      end
      next = next + 1
    end
    return true
  end
  local took_all = not scanned or take_due_events(function(p)
    return take_waiting(sequence_of(p[1])) and take_by_key(p)
  end, scanned ~= 'all' and scanned or nil)
  return took_all and take_waiting(NEVER)
end

-- read_keys returns the keys of entries, and looks at them.
local function read_keys(entries)
  local found, any = {}, false
  for i = 1, #entries do
    local key = key_of(event_of(entries[i])) or false
    found[i], any = key, any or key
  end
  if any then
    look_at_keys(found)
  end
  return found
end

-- choose_new returns whether to lease a new event with a key. If not, it waits until its key is free.
local function choose_new(sequence, key)
  if per_key == 0 and not blockers[key] and not leased_keys[key] and not has_lane[key] then -- the usual case
    leased_keys[key] = sequence
    return true
  elseif is_free(key, sequence) then
    take_key(key, sequence)
    return true
  end
  key_waits = true
  put_behind(key, sequence, 0)
  return false
end

-- comes_first returns whether an event with the same key waits before this one. The hash of keys need not have such an event: it may be
-- replayed, or wait for its key.
local function comes_first(key, sequence)
  if #call('XPENDING', log, group, '-', sequence - 1, 1, BEHIND .. key) > 0 then
    return true
  end
  local from = '-'
  while waits <= now and not lanes do
    local list = call('XPENDING', log, group, from, sequence - 1, PAGE, WAITING)
    for _, p in ipairs(list) do
      if key_at(sequence_of(p[1])) == key then
        return true
      end
    end
    if #list < PAGE then
      break
    end
    from = '(' .. list[#list][1]
  end
  return false
end

-- find_suspect_by_key returns the first suspect whose key is free.
local function find_suspect_by_key()
  local from = '-'
  while true do
    local list = call('XPENDING', log, group, from, '+', PAGE, SUSPECT)
    if #list == 0 and from == '-' then
      suspects = NEVER
    end
    for _, p in ipairs(list) do
      local sequence = sequence_of(p[1])
      local key = key_at(sequence)
      look_at_keys({key})
      if not key or is_free(key, sequence) and not (alone and per_key == 0 and comes_first(key, sequence)) then
        return sequence, p[4] + 1
      end
    end
    if #list < PAGE then
      return nil
    end
    from = '(' .. list[#list][1]
  end
end

-- forget_keys removes keys from the hash whose events are finished. It looks at some of them.
local function forget_keys(count)
  local finished, fields = {}, call('HRANDFIELD', keys, count, 'WITHVALUES')
  for i = 1, #fields, 2 do
    if not leased_keys[fields[i]] and not find_blockers(fields[i], fields[i + 1]) then
      finished[#finished + 1] = fields[i]
    end
  end
  for_each_page(finished, function(page)
    call('HDEL', keys, unpack(page))
  end)
end

-- save_keys writes what the fetch has noted about keys.
local function save_keys()
  local KEPT_KEYS = 10000 -- fields of the hash that may be out of date
  local fields, count = {}, 0
  for key, sequences in pairs(leased_keys) do
    local b = blockers[key]
    for _, list in ipairs(b and {b.kept, b.open} or {}) do
      for i = #list, 1, -1 do
        sequences = join_sequences(sequences, list[i])
      end
    end
    count = count + 1
    fields[2 * count - 1], fields[2 * count] = key, sequences
  end
  for_each_page(fields, function(page)
    call('HSET', keys, unpack(page))
  end)
  if count > 0 and call('HLEN', keys) > KEPT_KEYS then
    forget_keys(2 * count)
  end
  for key, sequences in pairs(lanes and {} or behind) do
    set_waiting(log, group, BEHIND .. key, sequences, behind_attempts[key], NEVER, 'FORCE')
    change_field('behind', 1)
  end
end
