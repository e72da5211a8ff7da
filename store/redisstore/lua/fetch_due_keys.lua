-- The part of the fetch script (fetch.lua) that redelivers events for groups with a key rule. It merges two lists by
-- sequence, and takes each event whose key is free (fetch_keys.lua):
--
--   - the due retries and expired leases, which fetch_due.lua finds. In the Redis pending list, a retry has the owner WAITING
--   - the events that only wait for others with their key. These have the owner BEHIND .. key and are never due
--
-- For example, if the retry of event 5 is due and 6 waits behind it, one fetch takes both, in that order. Like
-- fetch_due.lua, this file only notes its decisions, and writes nothing to Redis.
--
-- It must visit the events in the order of the log, or a later event of a key could overtake. The group "keys" of
-- package storetest checks that.
-- Includes: fetch_due.lua, fetch_keys_stored.lua

-- take_by_key is take_event (fetch_due.lua) for a row whose key may be busy. It returns true if it has taken the row,
-- or the row must wait for its key. It returns false if the batch is full, for example, or if the fetch only wants a
-- suspect and the row has no lease.
local function take_by_key(fetch, row)
  local keys = fetch.keys
  if fetch.batch.events_left == 0 or (fetch.wants_suspect and is_waiting(row[OWNER])) then
    return false
  end
  local sequence = sequence_of(row[ID])
  local key = row.key or key_at(fetch, sequence) -- list_behind knows the key without a read
  if not key then -- the event has no key, or is gone from the log
    return take_event(fetch, row) ~= nil
  end

  if not may_redeliver(fetch, key, sequence) then
    Batch.note_busy_key(fetch.batch) -- tells the consumer to fetch again when it has finished an event
    Keys.note_due(keys, key, sequence, nil)
    if row[OWNER] == WAITING then -- otherwise each scan would find it due again. An expired lease stays as it is
      Keys.put_behind(keys, key, sequence, row[FAILURES])
    end
    return true
  end

  local outcome = take_event(fetch, row)
  Keys.note_due(keys, key, sequence, outcome)
  return outcome ~= nil
end

-- list_behind returns the rows that wait behind others and whose key may be free now, in order, each with the further fields key and sequence.
-- has_scan says whether this fetch looks for due retries.
local function list_behind(fetch, has_scan)
  local keys, waiting_keys = fetch.keys, {}
  for _, pair in ipairs(list_owners(fetch.log, fetch.group)) do
    local owner = pair[1]
    if is_behind(owner) then
      waiting_keys[#waiting_keys + 1] = string.sub(owner, #BEHIND + 1)
    end
  end
  if #waiting_keys == 0 then
    Progress.note_behind(fetch, false) -- so that later fetches skip this function
  end
  load_keys(fetch, waiting_keys)

  local rows = {}
  for _, key in ipairs(waiting_keys) do
    local is_busy = Keys.is_full(keys, key)
    -- Without a scan, an event that waits for a retry stays where it is, and so must the later events of its key.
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

-- take_due_by_key merges the two lists, and returns whether it has reached the end of both. The scan says which rows can be due: 'all', 'retries', or
-- nil for none. If a large backlog is indexed by key (fetch.lanes), fetch_turns.lua takes the events that wait behind others.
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
