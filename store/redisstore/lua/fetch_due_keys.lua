-- The part of the fetch script that chooses redeliveries in a group with per-key ordering or a per-key cap. It merges
-- two lists by sequence, and takes each event whose key is free (fetch_keys.lua):
--
--   - due retries and expired leases, which fetch_due.lua finds
--   - events that are only waiting for others with the same key, which have the owner BEHIND .. key and never become
--     due
--
-- For example, if event 5's retry is due and event 6 is waiting behind it, one fetch takes both, in that order. Events
-- must be visited in log order, or a key's later event could overtake an earlier one (see storetest's "keys" tests).
-- Like fetch_due.lua, this file only records decisions and doesn't write to Redis.
-- Includes: fetch_due.lua, fetch_keys_stored.lua

-- take_by_key is take_event for a row whose key may be busy. It returns true if the row was taken or has to wait for
-- its key. It returns false if the fetch can't deal with the row, for example because the batch is full.
local function take_by_key(fetch, row)
  local keys = fetch.keys
  if fetch.batch.events_left == 0 or (fetch.wants_suspect and is_waiting(row[OWNER])) then
    return false
  end
  local sequence = sequence_of(row[ID])
  local key = row.key or key_at(fetch, sequence) -- list_behind sets row.key, which saves a read
  if not key then -- the event has no key, or is no longer in the log
    return take_event(fetch, row) ~= nil
  end

  if not may_redeliver(fetch, key, sequence) then
    Batch.note_busy_key(fetch.batch)
    Keys.note_due(keys, key, sequence, nil)
    -- Make a blocked retry wait for its key, or every scan would find it due again. An expired lease stays as it is.
    if row[OWNER] == WAITING then
      Keys.put_behind(keys, key, sequence, row[FAILURES])
    end
    return true
  end

  local outcome = take_event(fetch, row)
  Keys.note_due(keys, key, sequence, outcome)
  return outcome ~= nil
end

-- list_behind returns the rows that are waiting for a key that may now be free, sorted by sequence and with the extra
-- fields key and sequence. has_scan says whether this fetch also scans for due retries.
local function list_behind(fetch, has_scan)
  local keys, waiting_keys = fetch.keys, {}
  for _, pair in ipairs(list_owners(fetch.log, fetch.group)) do
    local owner = pair[1]
    if is_behind(owner) then
      waiting_keys[#waiting_keys + 1] = string.sub(owner, #BEHIND + 1)
    end
  end
  if #waiting_keys == 0 then
    Progress.note_behind(fetch, false) -- lets later fetches skip this function
  end
  load_keys(fetch, waiting_keys)

  local rows = {}
  for _, key in ipairs(waiting_keys) do
    local is_busy = Keys.is_full(keys, key)
    -- Without a scan, this fetch won't take the key's waiting retry, so the events after that retry must wait too.
    local stop_at = has_scan and NEVER or Keys.find_first_waiting(keys, key)
    if is_busy or stop_at < NEVER then
      Batch.note_busy_key(fetch.batch)
    end
    if not is_busy then
      local last = stop_at < NEVER and stop_at or '+'
      for _, row in ipairs(call('XPENDING', fetch.log, fetch.group, '-', last, fetch.batch.events_left, BEHIND .. key)) do
        row.key = key
        row.sequence = sequence_of(row[ID])
        rows[#rows + 1] = row
      end
    end
  end
  table.sort(rows, function(a, b) return a.sequence < b.sequence end)
  return rows
end

-- take_due_by_key merges the two lists, and returns whether it reached the end of both. scan is the result of
-- choose_scan. If the backlog has been indexed (fetch.lanes), fetch_turns.lua takes the events that are waiting for
-- their key instead.
local function take_due_by_key(fetch, scan)
  local behind, next_index = {}, 1
  if fetch.progress.has_behind and not fetch.wants_suspect and not fetch.lanes then
    behind = list_behind(fetch, scan ~= nil)
  end
  local function take_behind_before(sequence)
    while behind[next_index] and behind[next_index].sequence < sequence do
      if not take_by_key(fetch, behind[next_index]) then
        return false
      end
      next_index = next_index + 1
    end
    return true
  end
  local function take_due(_, row)
    return take_behind_before(sequence_of(row[ID])) and take_by_key(fetch, row)
  end
  if scan and not take_due_events(fetch, scan, take_due) then
    return false
  end
  return take_behind_before(NEVER)
end
