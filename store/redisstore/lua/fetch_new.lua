-- The part of the fetch script (fetch.lua) that leases new events from the log, for a group without a filter.
-- fetch_selected.lua and fetch_park_new.lua use the helpers at the beginning, too.
--
-- With a key rule, an event's key can be busy. Keys.take_new in fetch_keys.lua then makes the event wait. For example,
-- at position 10, if only the key of 12 is busy, a fetch of two events leases 11 and 13, leaves 12 pending without a
-- lease, and moves the position to 13.
--
-- The position must move only over events that the fetch has leased or made pending, or that the log lacks: no later fetch sees them as new. The
-- model of package storetest checks that. BenchmarkKeys measures the loop of choose_from_page, which is much of what an event costs the server.
-- Includes: fetch_batch.lua, fetch_keys_stored.lua

-- skip_trimmed moves the position over events that retention has removed. Those that the group has never had count as missed.
local function skip_trimmed(fetch)
  local batch, progress = fetch.batch, fetch.progress
  local last_trimmed = progress.first - 1
  if progress.position < last_trimmed then
    local missed = max(0, last_trimmed - max(progress.position, progress.cursor))
    Batch.note_trimmed(batch, last_trimmed - progress.position, missed)
    Progress.advance(fetch, last_trimmed)
  end
end

-- count_gap takes a range that the log lacks, and counts the events that were deleted outside Rheo: neither trimmed by retention nor erased
-- on request. It leaves out those up to the cursor, which the group has had.
local function count_gap(fetch, first, last)
  first = max(first, fetch.progress.cursor + 1, fetch.progress.first)
  if first <= last then
    Batch.note_deleted(fetch.batch, last - first + 1 - call('ZCOUNT', fetch.erased, first, last))
  end
end

-- pass_gap moves the position to a sequence, over events that the log does not have.
local function pass_gap(fetch, last)
  count_gap(fetch, fetch.progress.position + 1, last)
  Progress.advance(fetch, last)
end

-- move_before passes the gap before an entry. It returns false if the entry is not Rheo's, whose IDs are "<sequence>-0".
local function move_before(fetch, id)
  if string.sub(id, -2) ~= '-0' then
    return false
  end
  pass_gap(fetch, sequence_of(id) - 1)
  return true
end

-- read_next returns the entries after the position, each as {ID, fields}.
local function read_next(fetch, count)
  return call('XRANGE', fetch.log, fetch.progress.position + 1, format_integer(fetch.progress.last) .. '-0', 'COUNT', count)
end

-- lease_first_time leases up to PAGE new events for attempt 1, and returns the IDs of those that the log has. The delivery count
-- in Redis packs the fetch's fencing token and the attempt (pending.lua).
local function lease_first_time(fetch, sequences)
  return set_pending(fetch.log, fetch.group, fetch.consumer, sequences, fetch.expires, fetch.token * ATTEMPTS + 1, 'FORCE')
end

-- load_entry_keys loads the keys of entries and returns them, with false for an event without one.
local function load_entry_keys(fetch, entries)
  local found, has_any = {}, false
  for i = 1, #entries do
    local key = key_of(event_of(entries[i])) or false
    found[i] = key
    has_any = has_any or key
  end
  if has_any then
    load_keys(fetch, found)
  end
  return found
end

-- note_passed counts a new event whose key is busy, and returns whether the search must end.
local function note_passed(search, keys, key)
  -- With so many different busy keys, another fetch probably has most keys of this partition. If the search went on, the few free keys would get far
  -- ahead, and later pause until the others catch up. BenchmarkJoinAndKill shows these pauses, and TestFetchStopsAtManyBusyKeys checks the rule.
  local MOST_BUSY_KEYS = 16
  local is_only_parked = Keys.has_lane(keys, key) and not Keys.is_full(keys, key) -- so no other fetch has it
  if not search.is_busy[key] and not is_only_parked then
    search.busy_keys = search.busy_keys + 1
  end
  search.is_busy[key] = true
  search.passed = search.passed + 1
  return search.busy_keys == MOST_BUSY_KEYS
end

-- choose_from_page moves the position over entries, and adds those that the fetch will lease to search.ids. It returns the bytes that it has read,
-- and whether the search of the log must end. For speed, its loop calls few functions, and keeps the IDs: Redis is slow to turn a number into text.
local function choose_from_page(fetch, search, entries)
  local batch, progress, ids, events = fetch.batch, fetch.progress, search.ids, search.events
  local entry_keys = progress.has_key_rule and load_entry_keys(fetch, entries)
  local has_no_gap = #entries > 0 and sequence_of(entries[#entries][ID]) == progress.position + #entries
  local bytes, chosen = 0, #ids
  for i = 1, #entries do
    local id, fields = entries[i][1], entries[i][2]
    if has_no_gap or move_before(fetch, id) then
      local sequence = progress.position + 1
      local event = fields[1] == 'e' and fields[2] or '' -- as in event_of
      local key = entry_keys and entry_keys[i]
      local is_chosen = not key or Keys.take_new(fetch.keys, key, sequence)
      Progress.advance(fetch, sequence)
      bytes = bytes + #event
      if is_chosen then
        chosen = chosen + 1
        ids[chosen], events[chosen] = id, event
        Batch.use_room(batch, event)
        if batch.events_left == 0 then
          return bytes, true
        end
      elseif note_passed(search, fetch.keys, key) then
        return bytes, true
      end
    end
  end
  return bytes, false
end

-- search_log reads the log page by page until the batch is full. It returns the IDs and the events to lease.
local function search_log(fetch)
  local MOST_PASSED = 1000 -- events with a busy key, because other clients wait meanwhile
  local KEYED_PAGE = 100   -- the smallest page if keys can be busy, because such events do not fill the batch
  local SAMPLE_PAGE = 4    -- the first page if the batch has a limit in bytes; it shows how large events are
  local batch, progress = fetch.batch, fetch.progress
  local search = {ids = {}, events = {}, passed = 0, busy_keys = 0, is_busy = {}}
  local fitting = batch.bytes_left < NEVER and SAMPLE_PAGE or PAGE -- how many more events probably fit
  while batch.events_left > 0 and progress.position < progress.last and search.passed < MOST_PASSED do
    local wanted = progress.has_key_rule and max(batch.events_left, KEYED_PAGE) or batch.events_left
    local count = min(wanted, fitting, PAGE)
    local entries = read_next(fetch, count)
    local bytes, is_over = choose_from_page(fetch, search, entries)
    if is_over then
      break
    elseif #entries < count then
      pass_gap(fetch, progress.last)
    end
    fitting = max(2, floor(batch.bytes_left * #entries / (bytes + 1)) + 1) -- the bytes left, divided by the average size
  end
  if search.passed > 0 then
    Batch.note_busy_key(batch)
  end
  return search.ids, search.events
end

-- lease_from_log leases new events whose key is free. It returns their number, the events, and either the first sequence, if they are in a row, or
-- all sequences.
local function lease_from_log(fetch)
  local before = fetch.progress.position
  local ids, events = search_log(fetch)
  for_each_page(ids, function(page)
    lease_first_time(fetch, page)
  end)
  Batch.note_skipped(fetch.batch, fetch.progress.position - before - #ids)

  local is_in_a_row = #ids > 0 and sequence_of(ids[#ids]) - sequence_of(ids[1]) == #ids - 1
  if is_in_a_row then
    return {count = #ids, events = events, first = sequence_of(ids[1])}
  end
  local sequences = {}
  for i = 1, #ids do
    sequences[i] = tonumber(string.sub(ids[i], 1, -3)) -- without the "-0"
  end
  return {count = #ids, events = events, sequences = sequences}
end
