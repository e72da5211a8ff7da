-- The part of the fetch script that scans the pending list for events to redeliver: due retries and expired leases.
-- fetch_due_keys.lua adds the per-key rules, and fetch_turns.lua finds the due retries among parked events.
--
-- An expired lease doesn't use up an attempt. Instead, the event gets a strike, because it may have crashed its
-- process, or four strikes if it was being handled in isolation. The total decides what happens to the event:
--
--   1           it is redelivered
--   2 to 9      it is a suspect (a possible poison message), which only a fetch with wants_suspect leases
--   10 or more  it is dead-lettered
--
-- The rules and the dead letters' reasons must match ledger/claim_open.go, ledger/strikes.go, and PostgreSQL's
-- lock_expired.sql and choose_open.sql.
--
-- Other phases also redeliver through this file, which is the only one that changes fetch.decisions. Don't write to
-- Redis here: the order of the writes matters, so fetch_write.lua makes them all.
-- Includes: fetch_state.lua, fetch_batch.lua, strikes.lua

local Decisions = {}

function Decisions.new()
  return {
    redeliveries = {},            -- a list of {attempt, sequence, event}
    dead = {},                    -- new dead letters, as a list of {sequence, attempts, reason}
    suspected = new_event_list(), -- new suspects
    returned = new_event_list(),  -- events whose expired lease this fetch ends without redelivering them
    strikes = {},                 -- pairs of sequence and new strike count, as arguments for HSET
    ended_tokens = {},            -- the set of the expired leases' tokens
  }
end

function Decisions.sort_redeliveries(decisions)
  table.sort(decisions.redeliveries, function(a, b) return a.sequence < b.sequence end)
end

-- Decisions.take_strikes returns the strikes recorded since the previous call.
function Decisions.take_strikes(decisions)
  local strikes = decisions.strikes
  decisions.strikes = {}
  return strikes
end

-- The functions below return nil if they leave an event unchanged, and otherwise one of these outcomes:
--   'leased'    this fetch redelivers the event
--   'suspect'   the event becomes a suspect
--   'returned'  the lease ends, and a later fetch redelivers the event
--   'finished'  the event is dead-lettered, or is no longer in the log

local function redeliver(fetch, sequence, attempt)
  local decisions = fetch.decisions
  local event = event_at(fetch, sequence)
  Batch.use_room(fetch.batch, event or '')
  if not event then
    Batch.note_missing(fetch.batch, sequence)
    return 'finished'
  end
  decisions.redeliveries[#decisions.redeliveries + 1] = {attempt = attempt, sequence = sequence, event = event}
  return 'leased'
end

-- take_expired decides what happens to an event whose lease has expired. If must_return is true, the lease ends but
-- this fetch doesn't redeliver the event.
local function take_expired(fetch, row, must_return)
  local MAX_STRIKES = 10
  local ALONE_STRIKES = 4 -- an event that was handled in isolation almost certainly caused the crash
  local MAX_DEAD = 1000   -- dead letters per fetch, to avoid blocking the server
  local decisions = fetch.decisions
  local sequence, failures = sequence_of(row[ID]), attempt_of(row) - 1
  local field = call('HGET', fetch.strikes, sequence) or '0'
  -- The strike count has the suffix ALONE while the event is leased as a suspect.
  local was_alone = string.find(field, ALONE, 1, true)
  local strikes = count_strikes(field) + (was_alone and ALONE_STRIKES or 1)

  local outcome
  if strikes >= MAX_STRIKES then -- includes events that an operator gave up, which have GIVEN_UP_STRIKES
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
  decisions.ended_tokens[token_of(row)] = true -- settle.lua must now check each lease that has this token
  return outcome
end

-- take_event decides what happens to a due row.
local function take_event(fetch, row)
  local owner = row[OWNER]
  if fetch.batch.events_left == 0 then
    return nil
  elseif not is_waiting(owner) then -- the owner is a process, so the row is an expired lease
    return take_expired(fetch, row, false)
  -- Other phases lease the suspects (fetch_suspects.lua) and the indexed backlog (fetch_turns.lua).
  elseif fetch.wants_suspect or owner == SUSPECT or owner == PARKED then
    return nil
  end
  return redeliver(fetch, sequence_of(row[ID]), attempt_of(row) + 1)
end

-- choose_scan returns which pending rows to scan for due events: 'all', only 'retries', or nil for none.
local function choose_scan(fetch)
  local progress = fetch.progress
  if progress.next_expiry <= fetch.now then
    return 'all'
  elseif progress.next_retry <= fetch.now and not fetch.wants_suspect and not fetch.lanes then
    return 'retries'
  end
  return nil
end

-- list_due returns the scan's rows that will be due within the given number of ms, and the server time of the listing.
-- A row is due once it has been idle for TEN_YEARS (pending.lua). XPENDING reads the clock later than this script did,
-- so it may list rows that weren't yet due when the fetch started. Check each row with is_due.
local function list_due(fetch, scan, from, count, within)
  local min_idle = TEN_YEARS + fetch.server_now - fetch.now - within
  if scan == 'retries' then
    return read_pending(fetch, 'IDLE', min_idle, from, '+', count, WAITING)
  elseif fetch.lanes then -- list only leases, because a full scan would walk the whole backlog of waiting events
    local rows = list_leases(fetch.log, fetch.group, min_idle, from, count)
    return rows, server_time()
  end
  return read_pending(fetch, 'IDLE', min_idle, from, '+', count)
end

-- take_due_events calls take(fetch, row) for each due row, and stops at the first row that take declines, unless the
-- fetch wants a suspect. It returns whether it reached the end.
local function take_due_events(fetch, scan, take)
  local MIN_PAGE = 16 -- read extra rows, because some become suspects or wait for their key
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

-- take_in_order takes an ordered partition's pending rows by sequence, stopping at the first that is a suspect or isn't
-- due. It returns whether it reached the end.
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

-- find_quiet_time returns a time before which none of the scan's rows becomes due, so that fetches can skip the scan
-- until then. XPENDING can't sort by due time, so this asks whether anything is due within 60 s, then 15 s and so on,
-- and returns the end of the longest empty window. Any script that later sets an earlier due time lowers the stored
-- bound itself.
local function find_quiet_time(fetch, scan)
  for _, within in ipairs({60000, 15000, 4000, 1000, 250, 60}) do
    local rows = list_due(fetch, scan, '-', 1, within)
    if #rows == 0 then
      return fetch.now + within
    end
  end
  return AT_ONCE
end
