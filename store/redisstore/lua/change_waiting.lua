-- Changes events that wait for a consumer: it makes them due now, or makes dead letters of them.
-- KEYS: metadata, log, group, reasons, dead letters, untouched batches, strikes, keys, parked, lanes, turns
-- ARGV: group; time in tests; 'retry_now', 'wake' or 'give_up'; reason of a dead letter that has no other; and the first and last
--       sequence of each range, in order
-- Returns how many events it has changed, and the first and last sequence of what is left for another run.
local meta, log, state, reasons, dead, batches, strikes = unpack(KEYS)
local group, now, action, given_up = ARGV[1], current_time(ARGV[2]), ARGV[3], ARGV[4]
local FIRST_RANGE = 5

local high = tonumber(call('HGET', meta, 'high'))
if not high then
  return missing_key('LOSTMETA', meta)
end
local saved = call('HMGET', state, 'position', 'cursor', 'ranks')
if not saved[1] then
  return missing_key('LOSTGROUP', state)
end
local position, cursor = tonumber(saved[1]), tonumber(saved[2])
local g = open_partition(group, now, saved[3])

-- If a replay has moved the position back, the events after it wait, too, but they are not in the pending list. So they must get
-- there first.
local last_wanted = min(tonumber(ARGV[#ARGV]), cursor, high)
if action == 'give_up' and position < last_wanted then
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

-- make_due ends the wait of held events. For 'retry_now', it also ends that of events that have failed.
local function make_due(list)
  return end_waits(g, describe_waiting(g, list), function(e, held)
    local is_delayed = e.due > (e.parked and now or 0)
    return held or action == 'retry_now' and e.pending[4] > 0 and is_delayed
  end)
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
  change_lanes(g.lanes, sequences)
  add_dead_letters(dead, letters, now)
  remove_fields(reasons, sequences)
  remove_fields(strikes, sequences)
  return #sequences
end

local change = action == 'give_up' and give_up or make_due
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
