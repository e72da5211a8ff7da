-- The part of the fetch script (fetch.lua) for suspects. A suspect may crash its process. To find out, a process must
-- handle it alone. That takes two fetches:
--
--   1. An ordinary fetch calls report_suspects, which tells one process that there are suspects. The process then drains its handlers.
--   2. It sends a fetch with wants_suspect, which calls lease_suspect and leases nothing else.
--
-- Meanwhile the suspect's row has the owner SUSPECT, and other fetches skip it (pending.lua). The stored time
-- progress.next_suspect_report says when step 1 is next due. It is NEVER only if there are no suspects. Both
-- functions return its new value as their second result.
--
-- A suspect must keep the group's ordering like any other event. Package ledger has the same rules, and the model of
-- package storetest compares them.
-- Includes: fetch_keys_stored.lua, fetch_write.lua

-- has_earlier_waiting returns whether an event with the same key waits before this one: for its key (owner BEHIND .. key), or for a retry or
-- after a replay (owner WAITING). may_redeliver can miss such an event, because it looks up only the key's latest leases. So this scans the pending list.
local function has_earlier_waiting(fetch, key, sequence)
  if #call('XPENDING', fetch.log, fetch.group, '-', sequence - 1, 1, BEHIND .. key) > 0 then
    return true
  end
  -- A replayed event is due at once, so there is none unless a retry may be due. If events are parked, may_redeliver
  -- has checked the lane.
  if fetch.progress.next_retry > fetch.now or fetch.lanes then
    return false
  end
  local from = '-'
  while true do
    local rows = call('XPENDING', fetch.log, fetch.group, from, sequence - 1, PAGE, WAITING)
    for _, row in ipairs(rows) do
      if key_at(fetch, sequence_of(row[ID])) == key then
        return true
      end
    end
    if #rows < PAGE then
      return false
    end
    from = '(' .. rows[#rows][ID]
  end
end

-- may_lease_suspect applies the ordering of the group.
-- With is_ordered, it orders the whole partition, so the suspect must be the next event after the frontier (the committed offset).
local function may_lease_suspect(fetch, sequence)
  if not fetch.progress.has_key_rule then
    return not fetch.progress.is_ordered or find_frontier(fetch.log, fetch.group, fetch.progress.position) == sequence - 1
  end
  local key = key_at(fetch, sequence)
  if not key then
    return true
  end
  local may_lease = may_redeliver(fetch, key, sequence)
  if may_lease and fetch.progress.orders_keys then
    may_lease = not Keys.has_leased(fetch.keys, key) and not has_earlier_waiting(fetch, key, sequence)
  end
  if not may_lease then
    Batch.note_busy_key(fetch.batch)
  end
  return may_lease
end

-- find_suspect returns the row of the next suspect that may be leased, or nil, and whether there are any suspects.
local function find_suspect(fetch)
  local count = fetch.progress.has_key_rule and PAGE or 1 -- without a rule for keys, only the first one can be next
  local from = '-'
  while true do
    local rows = call('XPENDING', fetch.log, fetch.group, from, '+', count, SUSPECT)
    if #rows == 0 and from == '-' then
      return nil, false
    end
    for _, row in ipairs(rows) do
      if may_lease_suspect(fetch, sequence_of(row[ID])) then
        return row, true
      end
    end
    if #rows < PAGE then
      return nil, true
    end
    from = '(' .. rows[#rows][ID]
  end
end

-- find_report_time returns when step 1 is due: at once if this fetch has made a new suspect.
local function find_report_time(fetch)
  return #fetch.decisions.suspected.sequences > 0 and AT_ONCE or fetch.progress.next_suspect_report
end

-- report_suspects returns whether this process should fetch suspects.
local function report_suspects(fetch)
  local REPORT_INTERVAL = 30000 -- ms for which no other process hears of them, so that only one drains
  local next_report = find_report_time(fetch)
  if next_report > fetch.now then
    return false, next_report
  end
  local row, has_any = find_suspect(fetch)
  if row then
    return true, fetch.now + REPORT_INTERVAL
  end
  return false, has_any and next_report or NEVER
end

-- lease_alone leases the suspect in a row, and returns the part "again" of the reply, which lists the redelivered events.
local function lease_alone(fetch, row)
  local sequence = sequence_of(row[ID])
  redeliver(fetch, sequence, row[FAILURES] + 1)
  local key = fetch.progress.has_key_rule and key_at(fetch, sequence)
  if key then
    Keys.note_leased(fetch.keys, key, sequence)
  end
  local again = write_redeliveries(fetch)
  if #again > 0 then -- ALONE marks the count of expired leases (strikes). If this lease expires, too, it adds 4 and not 1. At 10 the event is dead.
    call('HSET', fetch.strikes, sequence, count_strikes(call('HGET', fetch.strikes, sequence)) .. ALONE)
  end
  return again
end

-- lease_suspect leases a suspect, if there is one. It returns the part "again" of the reply.
local function lease_suspect(fetch)
  local progress, next_report = fetch.progress, find_report_time(fetch)
  if next_report == NEVER then
    return {}, NEVER
  end
  local row, has_any = nil, true
  local is_order_unknown = progress.orders_keys and fetch.must_park_more -- the lanes are incomplete, and may lack an earlier event of its key
  if not is_order_unknown then
    row, has_any = find_suspect(fetch)
  end
  local suspected = fetch.decisions.suspected.sequences
  if not row then -- the process stops asking, so the next free suspect needs a new report
    next_report = has_any and AT_ONCE or NEVER
  elseif #suspected == 1 and suspected[1] == sequence_of(row[ID]) then -- the only new suspect needs no report
    next_report = progress.next_suspect_report
  end
  local again = row and lease_alone(fetch, row) or {}
  local suspects_before = #suspected
  end_later_leases(fetch) -- keeps the order: ends the expired leases of later events with the same key
  save_strikes(fetch)
  return again, #suspected > suspects_before and AT_ONCE or next_report
end
