-- This is the first part of the script of a fetch: what it gets, and which events are due again. fetch_keys.lua, fetch_lanes.lua and fetch.lua follow.
--
-- Leases events that are due in one partition: first those that come again, and then new ones. Or it leases one suspect.
-- KEYS: metadata, log, group, reasons, dead letters, untouched batches, strikes, keys, parked, lanes, turns, erased events
-- ARGV: group, consumer, token, maximum of events, lease duration in ms, time in tests, 1 for a suspect, 1 if the fetch has a filter,
--       the ID of the group, the digest of its filter, the limit in bytes or 0, 1 if open events go first, how keys take turns (formatTurns in
--       limits.go); and a selection if Rheo has compared new events with the filter; select.go explains it
-- Returns when the leases expire, in ms; attempt, reason, sequence, event and mark of each event that comes again; the new events; the
-- sequence of the first new event, or the sequences of all if they are not in a row; sequence, attempts and 1 if it was given up, of each event that has
-- become a dead letter; the numbers that fetchNumbers in fetch.go names; the field "limits"; and if it has leased events, the field "ordered".
-- The lists are flat, because a table for each event would cost the server more than everything else that it does for it.
--
-- With a selection, the new events are empty, because Rheo has them already.
local meta, log, state, reasons, dead, batches, strikes, keys = unpack(KEYS)
local erased = KEYS[#KEYS]
local group, consumer, token, left = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local now, server = current_time(ARGV[6])
local expires, alone, bytes_left = now + ARGV[5], ARGV[7] == '1', ARGV[11] == '0' and NEVER or tonumber(ARGV[11])
local SELECTION = 14         -- its first argument
local SUSPECT_DELAY = 30000  -- ms for which only one process hears of the suspects
local SWEEP_PAUSE = 3600000  -- ms between searches for consumers that are gone

local ends = call('HMGET', meta, 'high', 'first')
if not ends[1] then
  return missing_key('LOSTMETA', meta)
end
local high, oldest = tonumber(ends[1]), tonumber(ends[2] or 1)
local saved = {}
do
  local names = {
    'position', 'cursor', 'waits', 'lapses', 'ordered', 'sweep', 'suspects', 'behind', 'paused_until', 'id', 'attempts', 'filter', 'ranks', 'sorted', 'odd',
    'seeks_until', 'limits',
  }
  for i, value in ipairs(call('HMGET', state, unpack(names))) do
    saved[names[i]] = value
  end
end
if not saved.position then
  return missing_key('LOSTGROUP', state)
end
if saved.id and saved.id ~= ARGV[9] then
  return other_id(saved.id, state)
end

-- leased_nothing returns the reply of a fetch that ends early.
local function leased_nothing(skipped)
  return {expires, {}, {}, {}, {}, {high, 0, skipped, 0, 0, 0, tonumber(saved.position)}, saved.limits or ''}
end

if is_paused(saved.paused_until, now) or is_paused(saved.seeks_until, now) then
  return leased_nothing(0)
end
local position, cursor, waits, lapses = tonumber(saved.position), tonumber(saved.cursor), tonumber(saved.waits), parse_lapses(saved.lapses)
local lanes = select(2, parse_lapses(saved.lapses)) and open_lanes(saved.ranks or '', unpack(KEYS, 9, 11)) -- false while nothing is parked
local ordered, sweep, suspects = saved.ordered == '1', tonumber(saved.sweep), tonumber(saved.suspects or NEVER)
local stored_filter = string.sub(saved.attempts, 1, 1) == '+' and saved.filter -- false if only the hash of groups knows
local has_filter = ARGV[8] == '1' or stored_filter and stored_filter ~= ARGV[10]
-- How many events of a key may be leased at the same time: 0 if they are in order, and nil if there is no limit. If there was one, some events
-- may still wait for their key.
local per_key = saved.ordered == 'key' and 0 or tonumber(string.match(saved.ordered, '^max (%d+)$')) or saved.behind == '1' and NEVER or nil
-- If keys take turns, this has how many new events the fetch may park, and how many events of a key it may lease. See store.Turns.
local in_turn = ARGV[13] ~= '' and {new = tonumber(string.match(ARGV[13], '^%d+')), per_key = tonumber(string.match(ARGV[13], '^%d+ (%d+)'))}
if in_turn and in_turn.per_key == 0 then
  left = 0
end
local changes = {} -- fields and values for the hash of the group

local function change_field(field, value)
  changes[#changes + 1] = field
  changes[#changes + 1] = value
end

-- read_pending calls XPENDING, which says how long events have been idle by its own look at the clock. So it also returns how many ms after
-- the time "server" that was. If the machine has stopped the server meanwhile, nobody knows, and it calls XPENDING again.
local function read_pending(...)
  local list, later
  for _ = 1, 3 do
    local before = server_time()
    list = call('XPENDING', log, group, ...)
    later = server_time() - server
    if later + server - before < 50 then
      break
    end
  end
  return list, later
end

-- list_pending returns pending events that are due within some ms. XPENDING looks at the clock later than this script did, so an event is
-- surely due only if its field "due" is true. While events are parked, it looks only at leases.
local function list_pending(from, count, within, only_consumer)
  local idle = TEN_YEARS + server - now - within
  local list, later
  if lanes and not only_consumer then
    list, later = list_leases(log, group, idle, from, count), server_time() - server
  else
    list, later = read_pending('IDLE', idle, from, '+', count, unpack({only_consumer}))
  end
  for _, p in ipairs(list) do
    p.due = p[3] - later >= idle
  end
  return list
end

local again = {}       -- {attempt, sequence, event} of each event to deliver again, in order
local by_attempt = {}  -- the sequences of the same events, by attempt
local spent = {}       -- {sequence, attempts, reason} of each event that becomes a dead letter
local suspected, suspected_attempts = {}, {} -- sequences of new suspects, and how often each has failed
local struck = {}      -- sequence and strikes of all events that have got a strike
local ended = {}       -- tokens of the expired leases that these events had
local returned, returned_attempts = {}, {} -- sequences of events whose lease this fetch has only ended, and how often each has failed
local missing = {}     -- sequences of events that were due, but are no longer in the log
-- Events that the group has passed without a delivery, those among them that it could never read, and of these, those that somebody has deleted.
local skipped, missed, deleted = 0, 0, 0

local last_sequence, last_event

-- event_at returns the event with a sequence, or nil if the log no longer has it.
local function event_at(sequence)
  if sequence ~= last_sequence then
    local entry = call('XRANGE', log, sequence, format_integer(sequence) .. '-0')[1]
    last_sequence, last_event = sequence, entry and event_of(entry)
  end
  return last_event
end

-- use_room notes that the fetch returns an event.
local function use_room(event)
  bytes_left = bytes_left - #event
  left = bytes_left > 0 and left - 1 or 0
end

-- deliver_again chooses an event for this fetch.
local function deliver_again(sequence, attempt)
  local event = event_at(sequence)
  use_room(event or '')
  if not event then
    missing[#missing + 1] = sequence
    return
  end
  by_attempt[attempt] = by_attempt[attempt] or {}
  table.insert(by_attempt[attempt], sequence)
  again[#again + 1] = {attempt, sequence, event}
end

-- take_expired decides about an event whose lease has ended without an answer. That costs no attempt, but the event gets strikes.
-- If only_end is true, it does not deliver the event again. It returns false if the event stays as it is.
local function take_expired(p, only_end)
  local MAX_STRIKES = 10 -- with this number of strikes, an event becomes a dead letter
  local PROCESS_ENDED = 'its process ended each time it was handled'
  local MAX_DEAD = 1000 -- dead letters in one fetch
  local sequence, attempt = sequence_of(p[1]), p[4] % ATTEMPTS
  local field = call('HGET', strikes, sequence) or '0'
  local n = count_strikes(field) + (string.find(field, ALONE, 1, true) and 4 or 1)
  if n >= MAX_STRIKES then
    if #spent == MAX_DEAD then
      return false
    end
    spent[#spent + 1] = {sequence, attempt - 1, count_strikes(field) == GIVEN_UP_STRIKES and GIVEN_UP or PROCESS_ENDED}
  elseif n >= SUSPECT_STRIKES then
    suspected[#suspected + 1], suspected_attempts[#suspected + 1] = sequence, attempt - 1
  elseif only_end then
    returned[#returned + 1], returned_attempts[#returned + 1] = sequence, attempt - 1
  elseif alone then
    return false
  else
    deliver_again(sequence, attempt)
  end
  if n < MAX_STRIKES then
    struck[#struck + 1], struck[#struck + 2] = sequence, n
  end
  ended[floor(p[4] / ATTEMPTS)] = true
  return true
end

-- take_event decides about an event that is due. It returns false if the event stays as it is.
local function take_event(p)
  if left == 0 then
    return false
  elseif not is_waiting(p) then
    return take_expired(p)
  elseif alone or p[2] == SUSPECT or p[2] == PARKED then
    return false
  end
  deliver_again(sequence_of(p[1]), p[4] % ATTEMPTS + 1)
  return true
end

-- take_due_events calls take with each due event until it returns false, and returns whether it never did. A fetch for a suspect steps over
-- all other events.
local function take_due_events(take, only_consumer)
  local from = '-'
  while true do
    local count = alone and PAGE or min(PAGE, max(left, 16))
    local list = list_pending(from, count, 0, only_consumer)
    for _, p in ipairs(list) do
      if p.due and not take(p) and not alone then
        return false
      end
    end
    if #list < count then
      return true
    end
    from = '(' .. list[#list][1]
  end
end

-- each_pending calls f with each pending event, or with each that has a lease, and whether it is due, until f returns false. It returns whether
-- f never did.
local function each_pending(only_leases, f)
  local from, idle = '-', TEN_YEARS + server - now
  while true do
    local list, later
    if only_leases then
      list, later = list_leases(log, group, 0, from, PAGE), server_time() - server
    else
      list, later = read_pending(from, '+', PAGE)
    end
    for _, p in ipairs(list) do
      if not f(p, p[3] - later >= idle) then
        return false
      end
    end
    if #list < PAGE then
      return true
    end
    from = '(' .. list[#list][1]
  end
end

-- is_leased returns whether a lease of the partition is valid.
local function is_leased()
  return not each_pending(true, function(_, due)
    return due
  end)
end

-- take_in_order takes pending events up to the first that is not due or a suspect, and returns whether these were all.
local function take_in_order()
  return each_pending(false, function(p, due)
    return due and take_event(p) and #suspected == 0
  end)
end
