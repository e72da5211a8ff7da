-- Decides whether a fetch may lease an event, given the other events with the same key. A group has one of two "key
-- rules":
--
--   a cap      the key must have fewer than max_in_flight leases
--   in order   no other fetch may hold a lease on the key, and no earlier event with the key may be waiting
--
-- For example, suppose that event 5 with key "a" is leased (as reported by Keys.set_pending), and a fetch reads 6 with
-- key "a" and 7 with key "b". Keys.take_new returns false for 6 and true for 7. Afterwards, Keys.list_behind contains 6
-- and Keys.list_leased contains 7.
--
-- This file doesn't call Redis, which is left to fetch_keys_stored.lua. All its state is in the table from Keys.new,
-- and other files use that table only through these functions. Package ledger has the same rules, and storetest checks
-- them in its "keys" and "ordering" tests and its model.
-- Includes: pending.lua

local Keys = {}

function Keys.new(in_order, max_in_flight)
  return {
    in_order = in_order,
    max_in_flight = max_in_flight, -- 1 if in_order
    -- These tables are indexed by key. A table per key would cost the server more, since most keys have no blockers.
    is_loaded = {},
    has_lane = {}, -- the key has queued events in lanes.lua's index; set only if in_order
    blockers = {}, -- see ensure_blockers
    leased = {},   -- the sequences that this fetch leases; see join_sequences
    behind = {},   -- an event list (pending.lua) of the events that will wait for the key
  }
end

-- ensure_blockers returns the record of the events that can block a key's other events, creating it if necessary.
local function ensure_blockers(keys, key)
  keys.blockers[key] = keys.blockers[key] or {
    in_flight = 0,       -- the number of leases; with in_order, this fetch's don't count, as it may lease several
    leased = {},         -- sequences leased by other fetches, latest first
    idle = {},           -- sequences that are waiting for a retry or whose lease has expired, latest first
    expired = {},        -- sequence → row, for expired leases that this fetch hasn't ended
    first_left = NEVER,  -- the first due event that this fetch left waiting
    has_suspect = false, -- this fetch found a possible poison message with this key
  }
  return keys.blockers[key]
end

-- join_sequences appends a sequence to a list such as "5 9". A list of one is left as a number, because formatting is
-- slow.
local function join_sequences(list, sequence)
  if type(list) == 'number' then
    list = format_integer(list)
  end
  return list .. ' ' .. format_integer(sequence)
end

-- Loading the stored state. A key must be loaded before it is passed to any other function.

-- Keys.begin_loading returns the keys in list that aren't loaded yet, and marks them as loaded. In the list, false
-- stands for an event without a key.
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

-- Keys.set_pending records a key's events that earlier fetches leased. See ensure_blockers for the fields of pending.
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

-- Read-only queries.

function Keys.has_lane(keys, key)
  return keys.has_lane[key] == true
end

-- Keys.has_leased reports whether this fetch leases an event with the key.
function Keys.has_leased(keys, key)
  return keys.leased[key] ~= nil
end

function Keys.is_full(keys, key)
  local blockers = keys.blockers[key]
  return blockers ~= nil and blockers.in_flight >= keys.max_in_flight
end

-- Keys.find_first_waiting returns the sequence that the key's later events must not overtake, or NEVER.
function Keys.find_first_waiting(keys, key)
  local blockers = keys.blockers[key]
  if not blockers or not keys.in_order then
    return NEVER
  end
  return min(blockers.idle[#blockers.idle] or NEVER, blockers.first_left)
end

-- Keys.may_lease applies the key rule to an event. The caller must check that the key has no earlier event in the index
-- of waiting events (lanes.lua).
function Keys.may_lease(keys, key, sequence)
  if not keys.blockers[key] then -- the common case
    return true
  end
  return not Keys.is_full(keys, key) and sequence <= Keys.find_first_waiting(keys, key)
end

-- Recording the fetch's decisions. With in_order, a key's events must be recorded in log order.

-- stop_waiting records that an event no longer blocks later ones.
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

-- Keys.note_due records the outcome of a due event: 'leased', 'finished', 'suspect', or nil if the event keeps waiting.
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

function Keys.put_behind(keys, key, sequence, failures)
  keys.behind[key] = keys.behind[key] or new_event_list()
  add_event(keys.behind[key], sequence, failures)
end

-- Keys.take_new returns whether the fetch may lease a new event. It records the lease if so, and otherwise makes the
-- event wait for its key.
function Keys.take_new(keys, key, sequence)
  if not keys.has_lane[key] and Keys.may_lease(keys, key, sequence) then
    Keys.note_leased(keys, key, sequence)
    return true
  end
  Keys.put_behind(keys, key, sequence, 0)
  return false
end

-- Results that the fetch has to store.

-- Keys.take_later_expired returns the rows of the remaining expired leases on each key for which this fetch leased an
-- event or found a possible poison message. Each row is returned only once.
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

-- Keys.list_leased returns the HSET arguments for fetch.last_leased. Each key that this fetch leases is followed by its
-- sequences: the newly leased ones, then its other leased and idle ones.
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

function Keys.list_behind(keys)
  return keys.behind
end
