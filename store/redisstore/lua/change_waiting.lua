-- Changes events that wait for a consumer: it makes them due now, or makes dead letters of them.
-- KEYS: metadata, log, group, reasons, dead letters, untouched batches, strikes, keys, parked, lanes, turns
-- ARGV: group; time in tests; reason of a dead letter that has no other, or '' to make the events due; and the first and last
--       sequence of each range, in order
-- Returns how many events it has changed, and the first and last sequence of what is left for another run.
local meta, log, state, reasons, dead, batches, strikes = unpack(KEYS)
local group, now, given_up = ARGV[1], current_time(ARGV[2]), ARGV[3]
local FIRST_RANGE = 4
local MOST = 5000 -- events that one run looks at, because other clients wait meanwhile

local high = tonumber(call('HGET', meta, 'high'))
if not high then
  return missing_key('LOSTMETA', meta)
end
local saved = call('HMGET', state, 'position', 'cursor', 'ranks')
if not saved[1] then
  return missing_key('LOSTGROUP', state)
end
local position, cursor = tonumber(saved[1]), tonumber(saved[2])
local lanes = open_lanes(saved[3], unpack(KEYS, 9, 11))

-- If a replay has moved the position back, the events after it wait, too, but they are not in the pending list. So they must get
-- there first.
local last_wanted = min(tonumber(ARGV[#ARGV]), cursor, high)
if given_up ~= '' and position < last_wanted then
  local sequences = {}
  for sequence = position + 1, min(last_wanted, position + MOST) do
    sequences[#sequences + 1] = sequence
  end
  for_each_page(sequences, function(page)
    set_pending(log, group, WAITING, page, 0, 0, 'FORCE', 'JUSTID')
  end)
  position = sequences[#sequences]
  set_position(log, group, position)
  call('HSET', state, 'position', position, 'waits', 0)
  return {0, 1, NEVER}
end

-- make_parked_due ends the wait of parked events that have failed.
local function make_parked_due(list)
  local failed, sequences, events = {}, {}, {}
  for _, p in ipairs(list) do
    failed[#failed + 1] = p[2] == PARKED and p[4] > 0 and sequence_of(p[1]) or nil
  end
  for sequence, e in pairs(find_parked(lanes, failed)) do
    if e.due > now then
      e.due, sequences[#sequences + 1], events[#events + 1] = now, sequence, e
    end
  end
  change_lanes(lanes, sequences, events)
  return #events
end

-- make_due ends the wait of events that have failed.
local function make_due(list)
  local sequences, attempts, server = {}, {}, server_time()
  for _, p in ipairs(list) do
    local is_delayed = server - p[3] > 1000 -- if not, its delivery time is 0
    if p[2] == WAITING and p[4] > 0 and is_delayed then
      sequences[#sequences + 1], attempts[#attempts + 1] = sequence_of(p[1]), p[4]
    end
  end
  local missing = set_waiting(log, group, WAITING, sequences, attempts, 0)
  remove_fields(reasons, missing)
  return #sequences - #missing + make_parked_due(list)
end

local function give_up(list)
  local sequences, letters = {}, {}
  for _, p in ipairs(list) do
    if is_waiting(p) then
      sequences[#sequences + 1] = sequence_of(p[1])
      letters[#letters + 1] = {sequences[#sequences], p[4]}
    end
  end
  local found = load_fields(reasons, sequences)
  for _, letter in ipairs(letters) do
    letter[3] = found[letter[1]] or given_up
  end
  remove_pending(log, group, sequences)
  change_lanes(lanes, sequences)
  add_dead_letters(dead, letters, now)
  remove_fields(reasons, sequences)
  remove_fields(strikes, sequences)
  return #sequences
end

local change = given_up == '' and make_due or give_up
local count, seen, next = 0, 0, nil
for i = FIRST_RANGE, #ARGV, 2 do
  local last = tonumber(ARGV[i + 1])
  next = tonumber(ARGV[i])
  while next <= last and seen < MOST do
    local list = call('XPENDING', log, group, next, last, PAGE)
    count, seen = count + change(list), seen + #list
    next = #list < PAGE and last + 1 or sequence_of(list[#list][1]) + 1
  end
  if seen >= MOST then
    break
  end
end
if count > 0 then
  call('HSET', state, 'waits', 0, 'floor', find_frontier(log, group, position))
end
return {count, next, NEVER}
