-- The part of the fetch script (fetch.lua) that chooses the events to redeliver: retries that are due, and events whose
-- lease has expired. It finds them in the pending list. fetch_due_keys.lua adds the rules for keys. If events are
-- parked, fetch_turns.lua finds the due retries.
--
-- An expired lease costs no attempt, but gives its event a strike, because the event may have crashed its process. An event that was handled
-- alone gets four. ledger/claim_open.go, ledger/strikes.go and PostgreSQL's lock_expired.sql and choose_open.sql
-- have the same rules, and the same reasons for dead letters:
--
--   strikes afterwards  the event
--   1                   is redelivered
--   2 to 9              is a suspect: a possible poison message, which only a fetch with wants_suspect leases, and alone
--   10 or more          becomes a dead letter
--
-- Other phases redeliver through this file, too. It notes what it decides in fetch.decisions, which no other file
-- changes. Keep it free of writes to Redis: fetch_write.lua makes them, in an order that matters.
-- Includes: fetch_state.lua, fetch_batch.lua, strikes.lua

local Decisions = {}

function Decisions.new()
  return {
    redeliveries = {},            -- tables with attempt, sequence and event
    dead = {},                    -- new dead letters: tables with sequence, attempts and reason
    suspected = new_event_list(), -- new suspects
    returned = new_event_list(),  -- events whose expired lease this fetch ends without delivering them
    strikes = {},                 -- sequence and strikes of events that have got a strike, as arguments for HSET
    ended_tokens = {},            -- the set of the tokens of the expired leases
  }
end

function Decisions.sort_redeliveries(decisions)
  table.sort(decisions.redeliveries, function(a, b) return a.sequence < b.sequence end)
end

-- Decisions.take_strikes returns the strikes that it has not returned before.
function Decisions.take_strikes(decisions)
  local strikes = decisions.strikes
  decisions.strikes = {}
  return strikes
end

-- The functions that decide about an event return nil if it stays as it is, and otherwise an outcome:
--   'leased'    this fetch redelivers it
--   'suspect'   it becomes a suspect
--   'returned'  its lease ends, and a later fetch redelivers it
--   'finished'  it becomes a dead letter, or the log no longer has it

local function redeliver(fetch, sequence, attempt)
  local decisions = fetch.decisions
  local event = event_at(fetch, sequence)
  Batch.use_room(fetch.batch, event or '') -- lowers events_left and bytes_left, which is how much more the fetch may lease
  if not event then
    Batch.note_missing(fetch.batch, sequence)
    return 'finished'
  end
  decisions.redeliveries[#decisions.redeliveries + 1] = {attempt = attempt, sequence = sequence, event = event}
  return 'leased'
end

-- take_expired decides about an event whose lease has expired. With must_return, it does not redeliver the event.
local function take_expired(fetch, row, must_return)
  local MAX_STRIKES = 10
  local ALONE_STRIKES = 4 -- for an event that was handled alone, because it is almost surely the cause
  local MAX_DEAD = 1000   -- dead letters in one fetch, because other clients wait meanwhile
  local decisions = fetch.decisions
  local sequence, failures = sequence_of(row[ID]), attempt_of(row) - 1
  local field = call('HGET', fetch.strikes, sequence) or '0'
  local was_alone = string.find(field, ALONE, 1, true) -- the field is a number, and has this suffix while the event is leased as a suspect
  local strikes = count_strikes(field) + (was_alone and ALONE_STRIKES or 1)

  local outcome
  if strikes >= MAX_STRIKES then -- or an operator has ordered the event to become a dead letter, which sets its strikes to GIVEN_UP_STRIKES (15)
    if #decisions.dead == MAX_DEAD then
      return nil
    end
    local reason = count_strikes(field) == GIVEN_UP_STRIKES and GIVEN_UP or 'its process ended each time it was handled'
    decisions.dead[#decisions.dead + 1] = {sequence = sequence, attempts = failures, reason = reason}
    outcome = 'finished'
  elseif strikes >= SUSPECT_STRIKES then
    add_event(decisions.suspected, sequence, failures)
    outcome = 'suspect'
  elseif must_return then
    add_event(decisions.returned, sequence, failures)
    outcome = 'returned'
  elseif fetch.wants_suspect then
    return nil
  else
    outcome = redeliver(fetch, sequence, failures + 1)
  end

  if strikes < MAX_STRIKES then
    decisions.strikes[#decisions.strikes + 1] = sequence
    decisions.strikes[#decisions.strikes + 1] = strikes
  end
  decisions.ended_tokens[token_of(row)] = true -- the leases of one fetch share a token; settle.lua may no longer acknowledge them unchecked
  return outcome
end

-- take_event decides about an event that is due.
local function take_event(fetch, row)
  local owner = row[OWNER]
  if fetch.batch.events_left == 0 then
    return nil
  elseif not is_waiting(owner) then -- the owner is a process, so the row is a lease
    return take_expired(fetch, row, false)
  elseif fetch.wants_suspect or owner == SUSPECT or owner == PARKED then -- fetch_suspects.lua and fetch_turns.lua lease the last two
    return nil
  end
  return redeliver(fetch, sequence_of(row[ID]), attempt_of(row) + 1)
end

-- choose_scan returns which rows can be due: 'all', only 'retries', or nil for none but parked ones.
local function choose_scan(fetch)
  local progress = fetch.progress
  if progress.next_expiry <= fetch.now then
    return 'all'
  elseif progress.next_retry <= fetch.now and not fetch.wants_suspect and not fetch.lanes then
    return 'retries'
  end
  return nil
end

-- list_due returns the rows of a scan that are due in at most "within" ms, and when they were listed. Redis has no due time, only an idle time.
-- So pending.lua backdates each row, such that it has been idle for TEN_YEARS when it is due. XPENDING reads the clock later than this script did,
-- so it may list rows that were not due yet: check them with is_due. The clocks server_now and now differ only in tests.
local function list_due(fetch, scan, from, count, within)
  local min_idle = TEN_YEARS + fetch.server_now - fetch.now - within
  if scan == 'retries' then
    return read_pending(fetch, 'IDLE', min_idle, from, '+', count, WAITING) -- WAITING owns the retries
  elseif fetch.lanes then -- only leases, because a scan of all rows would step over the whole backlog
    local rows = list_leases(fetch.log, fetch.group, min_idle, from, count)
    return rows, server_time()
  end
  return read_pending(fetch, 'IDLE', min_idle, from, '+', count)
end

-- take_due_events calls take(fetch, row) with each due row, until take leaves one as it is. It returns whether it has reached the end. A fetch for a
-- suspect steps over such rows.
local function take_due_events(fetch, scan, take)
  local MIN_PAGE = 16 -- because not each row fills the batch: it may become a suspect, or wait for its key
  local from = '-'
  while true do
    local count = fetch.wants_suspect and PAGE or min(PAGE, max(fetch.batch.events_left, MIN_PAGE))
    local rows, listed_at = list_due(fetch, scan, from, count, 0)
    for _, row in ipairs(rows) do
      if is_due(fetch, row, listed_at) then
        local is_taken = take(fetch, row)
        if not is_taken and not fetch.wants_suspect then
          return false
        end
      end
    end
    if #rows < count then
      return true
    end
    from = '(' .. rows[#rows][ID]
  end
end

-- has_valid_lease returns whether any lease of the partition has not expired.
local function has_valid_lease(fetch)
  local from = '-'
  while true do
    local rows = list_leases(fetch.log, fetch.group, 0, from, PAGE)
    local listed_at = server_time()
    for _, row in ipairs(rows) do
      if not is_due(fetch, row, listed_at) then
        return true
      end
    end
    if #rows < PAGE then
      return false
    end
    from = '(' .. rows[#rows][ID]
  end
end

-- take_in_order is for an ordered partition. It takes rows up to the first that is a suspect or is not due, and returns whether it has reached the end.
local function take_in_order(fetch)
  local from = '-'
  while true do
    local rows, listed_at = read_pending(fetch, from, '+', PAGE)
    for _, row in ipairs(rows) do
      local outcome = is_due(fetch, row, listed_at) and take_event(fetch, row)
      if not outcome or outcome == 'suspect' then
        return false
      end
    end
    if #rows < PAGE then
      return true
    end
    from = '(' .. rows[#rows][ID]
  end
end

-- find_quiet_time returns a time up to which no row of a scan becomes due, so that fetches until then need no such scan. XPENDING cannot sort by
-- due time. So the function asks whether anything is due within 60 s, 15 s and so on, and returns the end of the longest empty window.
-- A script that later sets an earlier due time lowers the stored time (next_retry or next_expiry) itself.
local function find_quiet_time(fetch, scan)
  for _, within in ipairs({60000, 15000, 4000, 1000, 250, 60}) do
    local rows = list_due(fetch, scan, '-', 1, within)
    if #rows == 0 then
      return fetch.now + within
    end
  end
  return AT_ONCE
end
