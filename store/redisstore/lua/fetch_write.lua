-- The part of the fetch script (fetch.lua) that stores what it has decided about pending events. fetch_due.lua
-- has noted that in fetch.decisions: new leases for retries and expired events,
-- dead letters, and strikes.
--
-- write_pending, at the end, is the entry point. It returns two parts of the reply, which fetch_reply.go reads by position.
-- After it, fetch_suspects.lua and tidy_up call single steps again, so finish_events, write_redeliveries,
-- end_later_leases and save_strikes have other callers. A dead letter that end_later_leases notes then is not written:
-- its lease stays expired in the pending list, and a later fetch decides about it again.
--
-- Redis does not undo a script that fails. A server that is out of memory refuses HSET or ZADD, unless the script has
-- already written. It accepts changes of the pending list (pending.lua), so make those first. TestOutOfMemory checks
-- that.
-- Includes: fetch_due.lua, fetch_keys.lua, fetch_progress.lua

-- finish_events removes events from the pending list, with their last errors and strikes.
local function finish_events(fetch, sequences, dead_letters)
  remove_pending(fetch.log, fetch.group, sequences)
  add_dead_letters(fetch.dead, dead_letters, fetch.now)
  remove_fields(fetch.reasons, sequences)
  remove_fields(fetch.strikes, sequences)
  Progress.note_finished(fetch)
end

-- write_dead_letters returns the part "dead" of the reply. For each event it has the sequence, the attempts, and 1 if an operator made it fail.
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

-- write_redeliveries leases the events to redeliver, and returns the part "again" of the reply. For each event it has the attempt, the last error,
-- the sequence, the event, and a mark: 'held' if a circuit breaker has deferred the event, 'woken' if that wait was ended early, or ''.
-- The mark shares a hash field with the strikes. It is reported only once, so this function removes it from the field.
local function write_redeliveries(fetch)
  local redeliveries, sequences, by_attempt = fetch.decisions.redeliveries, {}, {}
  for i, redelivery in ipairs(redeliveries) do
    local attempt = redelivery.attempt
    sequences[i] = redelivery.sequence
    by_attempt[attempt] = by_attempt[attempt] or {}
    table.insert(by_attempt[attempt], redelivery.sequence)
  end
  local reasons = load_fields(fetch.reasons, sequences)
  for attempt, list in pairs(by_attempt) do -- one command sets one delivery count, which packs the token (the ID of this fetch's leases) and the attempt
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

-- hide_suspects sets the owner of new suspects in the pending list to SUSPECT, so that ordinary fetches skip them. It begins at first_index of
-- decisions.suspected, and returns the sequences that the log no longer has.
local function hide_suspects(fetch, first_index)
  local suspected, hidden = fetch.decisions.suspected, new_event_list()
  for i = first_index, #suspected.sequences do
    add_event(hidden, suspected.sequences[i], suspected.attempts[i])
  end
  return set_waiting(fetch.log, fetch.group, SUSPECT, hidden, NEVER)
end

-- end_later_leases keeps the order of a key. If this fetch has leased an event, or found that it is a suspect, it ends the expired leases of the later
-- events with that key. Otherwise their old owner could still renew or finish them, ahead of the earlier event.
local function end_later_leases(fetch)
  local decisions = fetch.decisions
  local may_have_expired = fetch.progress.next_expiry <= fetch.now
  if not fetch.progress.orders_keys or not may_have_expired then
    return
  end
  local suspects_before = #decisions.suspected.sequences
  for _, row in ipairs(Keys.take_later_expired(fetch.keys)) do
    take_expired(fetch, row, true) -- adds a strike, and notes the event in decisions.dead, suspected or returned
  end
  hide_suspects(fetch, suspects_before + 1)
  set_waiting(fetch.log, fetch.group, WAITING, decisions.returned, AT_ONCE) -- the others whose lease has ended become retries that are due
end

local function save_strikes(fetch)
  call_in_pages('HSET', fetch.strikes, Decisions.take_strikes(fetch.decisions))
end

-- write_pending returns the parts "dead" and "again" of the reply.
local function write_pending(fetch)
  local decisions, dead, again = fetch.decisions, {}, {}
  end_later_leases(fetch) -- first, because it can add dead letters and strikes
  if #decisions.dead > 0 then
    dead = write_dead_letters(fetch)
  end
  if #decisions.suspected.sequences > 0 then
    for _, sequence in ipairs(hide_suspects(fetch, 1)) do
      Batch.note_missing(fetch.batch, sequence) -- deleted from the log; fetch.lua finishes these events
    end
  end
  if #decisions.redeliveries > 0 then
    again = write_redeliveries(fetch)
  end
  save_strikes(fetch) -- last, because it begins with HSET
  return dead, again
end
