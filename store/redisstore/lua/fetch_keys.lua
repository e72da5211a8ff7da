-- Decides whether a fetch may lease an event with a key, in a group that has a key rule. There are two rules:
--
--   a cap      the key has fewer than max_in_flight leases
--   in order   no other fetch has a lease with the key, and no earlier event of the key waits
--
-- For example, event 5 of the key "a" is leased, and a fetch reads 6 (key "a") and 7 (key "b"). Keys.set_pending has
-- told this file of 5. So Keys.take_new returns false for 6 and true for 7. At the end, Keys.list_behind has 6, and
-- Keys.list_leased has 7.
--
-- This file does not call Redis, and all its state is in the table that Keys.new returns. Other files use only the
-- functions of Keys, so you can change that table here alone. fetch_keys_stored.lua reads and writes Redis for it.
--
-- Package ledger has the same rules. The groups "keys" and "ordering" of package storetest, and its model, check them.
-- Includes: pending.lua

local Keys = {}

function Keys.new(in_order, max_in_flight)
  return {
    in_order = in_order,
    max_in_flight = max_in_flight, -- 1 with in_order
    -- Tables by key. One table for each key would cost the server more, because most keys have no blockers.
    is_loaded = {},
    has_lane = {}, -- the key has parked events; only with in_order
    blockers = {}, -- see ensure_blockers
    leased = {},   -- what this fetch leases; see join_sequences
    behind = {},   -- the events that will wait for their key, as in pending.lua
  }
end

-- ensure_blockers returns the events of a key that can keep others waiting.
local function ensure_blockers(keys, key)
  keys.blockers[key] = keys.blockers[key] or {
    in_flight = 0,       -- how many are leased. With in_order, one fetch may lease several, so its own do not count
    leased = {},         -- the sequences that other fetches have leased, the latest first
    idle = {},           -- those that wait for a retry or whose lease has expired, the latest first
    expired = {},        -- the rows of the expired leases that this fetch has not ended, by sequence
    first_left = NEVER,  -- the first due event that this fetch has left waiting
    has_suspect = false, -- this fetch has made one of them a suspect
  }
  return keys.blockers[key]
end

-- join_sequences adds a sequence to a list such as "5 9". A single one stays a number, because formatting it is slow.
local function join_sequences(list, sequence)
  if type(list) == 'number' then
    list = format_integer(list)
  end
  return list .. ' ' .. format_integer(sequence)
end

-- What Redis has. A key must be loaded before any other function gets it.

-- Keys.begin_loading returns those keys of a list that it has not returned before. The list may have false for no key.
function Keys.begin_loading(keys, list)
  local is_loaded, unknown = keys.is_loaded, {}
  for _, key in ipairs(list) do
    if key and not is_loaded[key] then
      is_loaded[key] = true
      unknown[#unknown + 1] = key
    end
  end
  return unknown
end

-- Keys.set_pending takes the events of a key that earlier fetches have leased: leased, idle and expired, as above.
function Keys.set_pending(keys, key, pending)
  local blockers = ensure_blockers(keys, key)
  blockers.in_flight = #pending.leased
  blockers.leased = pending.leased
  blockers.idle = pending.idle
  blockers.expired = pending.expired
end

function Keys.set_lane(keys, key, has_lane)
  keys.has_lane[key] = has_lane
end

-- Questions. They change nothing.

function Keys.has_lane(keys, key)
  return keys.has_lane[key] == true
end

-- Keys.has_leased returns whether this fetch leases an event with the key.
function Keys.has_leased(keys, key)
  return keys.leased[key] ~= nil
end

-- Keys.is_full returns whether the key has as many leases as it may have.
function Keys.is_full(keys, key)
  local blockers = keys.blockers[key]
  return blockers ~= nil and blockers.in_flight >= keys.max_in_flight
end

-- Keys.find_first_waiting returns the event that later events of the key must not overtake, or NEVER.
function Keys.find_first_waiting(keys, key)
  local blockers = keys.blockers[key]
  if not blockers or not keys.in_order then
    return NEVER
  end
  return min(blockers.idle[#blockers.idle] or NEVER, blockers.first_left)
end

-- Keys.may_lease applies the rule to an event. The caller must know that no earlier event of the key is parked.
function Keys.may_lease(keys, key, sequence)
  if not keys.blockers[key] then -- the usual case
    return true
  end
  return not Keys.is_full(keys, key) and sequence <= Keys.find_first_waiting(keys, key)
end

-- What the fetch does. With in_order, it must pass the events of a key in the order of the log.

-- stop_waiting notes that an event no longer keeps later ones waiting.
local function stop_waiting(keys, key, sequence)
  local blockers = keys.blockers[key]
  if blockers and blockers.idle[#blockers.idle] == sequence then
    table.remove(blockers.idle)
  end
end

function Keys.note_leased(keys, key, sequence)
  if keys.in_order then
    stop_waiting(keys, key, sequence)
  else
    local blockers = ensure_blockers(keys, key)
    blockers.in_flight = blockers.in_flight + 1
  end
  local list = keys.leased[key]
  keys.leased[key] = list and join_sequences(list, sequence) or sequence
end

-- Keys.note_due notes what has become of a due event: 'leased', 'finished', 'suspect', or nil if it goes on waiting.
function Keys.note_due(keys, key, sequence, outcome)
  if outcome and keys.blockers[key] then
    keys.blockers[key].expired[sequence] = nil
  end
  if outcome == 'leased' then
    Keys.note_leased(keys, key, sequence)
  elseif outcome == 'finished' then
    stop_waiting(keys, key, sequence)
  else
    local blockers = ensure_blockers(keys, key)
    blockers.first_left = min(blockers.first_left, sequence)
    blockers.has_suspect = blockers.has_suspect or outcome == 'suspect'
  end
end

-- Keys.put_behind makes an event wait until its key is free.
function Keys.put_behind(keys, key, sequence, failures)
  keys.behind[key] = keys.behind[key] or new_event_list()
  add_event(keys.behind[key], sequence, failures)
end

-- Keys.take_new returns whether the fetch may lease a new event. It notes the lease, or puts the event behind.
function Keys.take_new(keys, key, sequence)
  if not keys.has_lane[key] and Keys.may_lease(keys, key, sequence) then
    Keys.note_leased(keys, key, sequence)
    return true
  end
  Keys.put_behind(keys, key, sequence, 0)
  return false
end

-- What the fetch must write.

-- Keys.take_later_expired returns the rows of the expired leases that come after an event which this fetch has leased,
-- or has made a suspect. It returns each row once.
function Keys.take_later_expired(keys)
  local rows = {}
  for key, blockers in pairs(keys.blockers) do
    if keys.leased[key] or blockers.has_suspect then
      for _, row in pairs(blockers.expired) do
        rows[#rows + 1] = row
      end
      blockers.expired = {}
    end
  end
  return rows
end

-- Keys.list_leased returns a flat list: each key of which this fetch leases events, and then the sequences of these
-- events and of the key's other leased and idle ones.
function Keys.list_leased(keys)
  local fields, count = {}, 0
  for key, list in pairs(keys.leased) do
    local blockers = keys.blockers[key]
    if blockers then
      for i = #blockers.leased, 1, -1 do
        list = join_sequences(list, blockers.leased[i])
      end
      for i = #blockers.idle, 1, -1 do
        list = join_sequences(list, blockers.idle[i])
      end
    end
    count = count + 1
    fields[2 * count - 1], fields[2 * count] = key, list
  end
  return fields
end

-- Keys.list_behind returns the events that were put behind, as an event list for each key.
function Keys.list_behind(keys)
  return keys.behind
end
