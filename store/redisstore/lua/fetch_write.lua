-- The part of the fetch script that writes fetch.decisions (fetch_due.lua) to Redis: redeliveries, dead letters and
-- strikes.
--
-- The entry point is write_pending, which returns two lists for the reply. fetch_reply.go reads their values by
-- position. Afterwards, fetch_suspects.lua and tidy_up call some of the steps again. If end_later_leases decides on a
-- dead letter at that point, the dead letter isn't written. Its lease stays expired, and a later fetch reconsiders it.
--
-- Redis doesn't roll back a failed script, and an out-of-memory server refuses HSET and ZADD unless the script has
-- already written something. It does accept changes to the pending list, so make those first (TestOutOfMemory).
-- Includes: fetch_due.lua, fetch_keys.lua, fetch_progress.lua

local function finish_events(fetch, sequences, dead_letters)
  remove_pending(fetch.log, fetch.group, sequences)
  add_dead_letters(fetch.dead, dead_letters, fetch.now)
  remove_fields(fetch.reasons, sequences)
  remove_fields(fetch.strikes, sequences)
  Progress.note_finished(fetch)
end

-- write_dead_letters returns the reply's "dead" list, with three values per event: the sequence, the attempts, and 1 if
-- an operator gave the event up.
local function write_dead_letters(fetch)
  local sequences, reply = {}, {}
  for i, letter in ipairs(fetch.decisions.dead) do
    sequences[i] = letter.sequence
    reply[#reply + 1] = letter.sequence
    reply[#reply + 1] = letter.attempts
    reply[#reply + 1] = letter.reason == GIVEN_UP and 1 or 0
  end
  finish_events(fetch, sequences, fetch.decisions.dead)
  return reply
end

-- write_redeliveries leases the events to redeliver, and returns the reply's "again" list. The list has five values per
-- event: the attempt, the last error, the sequence, the event and a mark. The mark is 'held' if a circuit breaker
-- deferred the event, 'woken' if that wait was cut short, and otherwise ''. A mark is reported only once, so it is
-- removed from the strikes hash here.
local function write_redeliveries(fetch)
  local redeliveries, sequences, by_attempt = fetch.decisions.redeliveries, {}, {}
  for i, redelivery in ipairs(redeliveries) do
    local attempt = redelivery.attempt
    sequences[i] = redelivery.sequence
    by_attempt[attempt] = by_attempt[attempt] or {}
    table.insert(by_attempt[attempt], redelivery.sequence)
  end
  local reasons = load_fields(fetch.reasons, sequences)
  for attempt, list in pairs(by_attempt) do -- one XCLAIM sets only one delivery count, which encodes the attempt
    for_each_page(list, function(page)
      set_pending(fetch.log, fetch.group, fetch.consumer, page, fetch.expires, fetch.token * ATTEMPTS + attempt)
    end)
  end

  local strike_fields, only_marked, reply = load_fields(fetch.strikes, sequences), {}, {}
  for _, redelivery in ipairs(redeliveries) do
    local sequence = redelivery.sequence
    local field = strike_fields[sequence]
    local mark = field and parse_mark(field)
    if mark and count_strikes(field) > 0 then
      call('HSET', fetch.strikes, sequence, count_strikes(field))
    elseif mark then
      only_marked[#only_marked + 1] = sequence
    end
    local n = #reply
    reply[n + 1] = redelivery.attempt
    reply[n + 2] = reasons[sequence] or ''
    reply[n + 3] = sequence
    reply[n + 4] = redelivery.event
    reply[n + 5] = mark or ''
  end
  remove_fields(fetch.strikes, only_marked)
  return reply
end

-- hide_suspects assigns the possible poison messages from first_index onwards to the owner SUSPECT, so that ordinary
-- fetches skip them. It returns the sequences that are no longer in the log.
local function hide_suspects(fetch, first_index)
  local suspected, hidden = fetch.decisions.suspected, new_event_list()
  for i = first_index, #suspected.sequences do
    add_event(hidden, suspected.sequences[i], suspected.attempts[i])
  end
  return set_waiting(fetch.log, fetch.group, SUSPECT, hidden, NEVER)
end

-- end_later_leases preserves per-key ordering. When this fetch leases an event or sets it aside as a possible poison
-- message, it must also end the expired leases on the key's later events. Otherwise their previous holder could still
-- renew or finish them, ahead of the earlier event.
local function end_later_leases(fetch)
  local decisions = fetch.decisions
  local may_have_expired = fetch.progress.next_expiry <= fetch.now
  if not fetch.progress.orders_keys or not may_have_expired then
    return
  end
  local suspects_before = #decisions.suspected.sequences
  for _, row in ipairs(Keys.take_later_expired(fetch.keys)) do
    take_expired(fetch, row, true) -- adds the event to decisions.dead, suspected or returned
  end
  hide_suspects(fetch, suspects_before + 1)
  set_waiting(fetch.log, fetch.group, WAITING, decisions.returned, AT_ONCE) -- the rest become due retries
end

local function save_strikes(fetch)
  call_in_pages('HSET', fetch.strikes, Decisions.take_strikes(fetch.decisions))
end

local function write_pending(fetch)
  local decisions, dead, again = fetch.decisions, {}, {}
  end_later_leases(fetch) -- first, because it can add dead letters and crash counts
  if #decisions.dead > 0 then
    dead = write_dead_letters(fetch)
  end
  if #decisions.suspected.sequences > 0 then
    for _, sequence in ipairs(hide_suspects(fetch, 1)) do
      Batch.note_missing(fetch.batch, sequence)
    end
  end
  if #decisions.redeliveries > 0 then
    again = write_redeliveries(fetch)
  end
  save_strikes(fetch) -- last, because an out-of-memory server refuses HSET as the first write
  return dead, again
end
