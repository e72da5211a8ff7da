-- The part of the fetch script that handles suspects, which are events that may be crashing their process. To find out,
-- a process has to handle a suspect in isolation, which takes two fetches:
--
--   1. An ordinary fetch calls report_suspects, which tells one process about them. That process drains its handlers.
--   2. The process fetches with wants_suspect, which calls lease_suspect and leases nothing else.
--
-- In the meantime, the suspect's row belongs to the owner SUSPECT, so other fetches skip it. The stored time
-- progress.next_suspect_report says when step 1 is next due, and is NEVER only if there are no suspects. Both functions
-- return its new value as their second result.
--
-- Suspects obey the group's ordering like any other event. Package ledger has the same rules, and storetest's model
-- compares the two.
-- Includes: fetch_keys_stored.lua, fetch_write.lua

-- has_earlier_waiting reports whether an earlier event with the same key is waiting, whether for the key, for a retry
-- or after a replay. It has to scan the pending list, because may_redeliver only knows the key's most recent leases.
local function has_earlier_waiting(fetch, key, sequence)
  if #call('XPENDING', fetch.log, fetch.group, '-', sequence - 1, 1, BEHIND .. key) > 0 then
    return true
  end
  -- The scan can be skipped in two cases. If no retry is due, there are no replayed events, since those are due at
  -- once. If the backlog is indexed (fetch.lanes), may_redeliver has already checked the key's queue.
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

-- may_lease_suspect applies the group's ordering to a suspect. In an ordered partition, the suspect must be the first
-- unfinished event.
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

-- find_suspect returns the row of the next suspect that may be leased (or nil), and whether any suspects exist.
local function find_suspect(fetch)
  local count = fetch.progress.has_key_rule and PAGE or 1 -- otherwise, only the first suspect can be next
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

-- find_report_time returns when suspects should next be reported, which is at once if this fetch found a new one.
local function find_report_time(fetch)
  return #fetch.decisions.suspected.sequences > 0 and AT_ONCE or fetch.progress.next_suspect_report
end

-- report_suspects returns whether this process should fetch suspects.
local function report_suspects(fetch)
  local REPORT_INTERVAL = 30000 -- ms until another process is told, so that only one drains its handlers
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

-- lease_alone leases a suspect, and returns the reply's "again" list (see write_redeliveries).
local function lease_alone(fetch, row)
  local sequence = sequence_of(row[ID])
  redeliver(fetch, sequence, row[FAILURES] + 1)
  local key = fetch.progress.has_key_rule and key_at(fetch, sequence)
  if key then
    Keys.note_leased(fetch.keys, key, sequence)
  end
  local again = write_redeliveries(fetch)
  if #again > 0 then -- marks the lease as isolated, so that its expiry counts as four crashes instead of one
    call('HSET', fetch.strikes, sequence, count_strikes(call('HGET', fetch.strikes, sequence)) .. ALONE)
  end
  return again
end

-- lease_suspect leases one suspect if it can, and returns the reply's "again" list.
local function lease_suspect(fetch)
  local progress, next_report = fetch.progress, find_report_time(fetch)
  if next_report == NEVER then
    return {}, NEVER
  end
  local row, has_any = nil, true
  -- While the index of waiting events is incomplete, it may lack an earlier event with the suspect's key.
  local is_order_unknown = progress.orders_keys and fetch.must_park_more
  if not is_order_unknown then
    row, has_any = find_suspect(fetch)
  end
  local suspected = fetch.decisions.suspected.sequences
  if not row then -- the process will stop asking, so any remaining suspects must be reported again
    next_report = has_any and AT_ONCE or NEVER
  -- The only new suspect is the one being leased, so there is nothing new to report.
  elseif #suspected == 1 and suspected[1] == sequence_of(row[ID]) then
    next_report = progress.next_suspect_report
  end
  local again = row and lease_alone(fetch, row) or {}
  local suspects_before = #suspected
  end_later_leases(fetch)
  save_strikes(fetch)
  return again, #suspected > suspects_before and AT_ONCE or next_report
end
