-- The part of the fetch script that leases new events for a group without a filter. fetch_selected.lua and
-- fetch_park_new.lua share the helpers at the top.
--
-- With a key rule (fetch_keys.lua), an event whose key is busy has to wait. For example, if the position is 10 and only
-- event 12's key is busy, a fetch of two events leases 11 and 13, makes 12 pending without a lease, and moves the
-- position to 13.
--
-- No later fetch revisits the events up to the position, so it may only advance over events that were leased, made
-- pending, or missing from the log. storetest's model checks this. The loop in choose_from_page accounts for much of
-- the server's cost per event, and BenchmarkKeys measures it.
-- Includes: fetch_batch.lua, fetch_keys_stored.lua

-- skip_trimmed advances the position past events that retention removed. Events that the group never reached count as
-- missed.
local function skip_trimmed(fetch)
  local batch, progress = fetch.batch, fetch.progress
  local last_trimmed = progress.first - 1
  if progress.position < last_trimmed then
    local missed = max(0, last_trimmed - max(progress.position, progress.cursor))
    Batch.note_trimmed(batch, last_trimmed - progress.position, missed)
    Progress.advance(fetch, last_trimmed)
  end
end

-- count_gap takes a range that is missing from the log, and counts the events in it that were deleted outside Rheo, as
-- opposed to trimmed or erased. Events up to the cursor don't count, because the group has already reached them.
local function count_gap(fetch, first, last)
  first = max(first, fetch.progress.cursor + 1, fetch.progress.first)
  if first <= last then
    Batch.note_deleted(fetch.batch, last - first + 1 - call('ZCOUNT', fetch.erased, first, last))
  end
end

-- skip_gap advances the position to last, across events that are missing from the log.
local function skip_gap(fetch, last)
  count_gap(fetch, fetch.progress.position + 1, last)
  Progress.advance(fetch, last)
end

-- move_before advances the position to just before an entry, across any gap. It returns false for an entry that Rheo
-- didn't write, which it recognizes by an ID that doesn't end in "-0".
local function move_before(fetch, id)
  if string.sub(id, -2) ~= '-0' then
    return false
  end
  skip_gap(fetch, sequence_of(id) - 1)
  return true
end

local function read_next(fetch, count)
  return call('XRANGE', fetch.log, fetch.progress.position + 1, format_integer(fetch.progress.last) .. '-0', 'COUNT', count)
end

-- lease_first_time leases up to PAGE new events for their first attempt, and returns the IDs of those that are still in
-- the log.
local function lease_first_time(fetch, sequences)
  return set_pending(fetch.log, fetch.group, fetch.consumer, sequences, fetch.expires, fetch.token * ATTEMPTS + 1, 'FORCE')
end

-- load_entry_keys loads the state of the entries' keys. It returns the keys, with false for an event that has none.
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

-- note_busy_event counts a new event whose key is busy, and returns whether the search should stop.
local function note_busy_event(search, keys, key)
  -- If this many distinct keys are busy, another fetch probably holds most of the partition's keys. Searching further
  -- would let the few free keys run far ahead, and then stall until the others catch up. BenchmarkJoinAndKill shows
  -- such stalls, and TestFetchStopsAtManyBusyKeys checks the rule.
  local MOST_BUSY_KEYS = 16
  local is_only_parked = Keys.has_lane(keys, key) and not Keys.is_full(keys, key) -- queued, but not leased elsewhere
  if not search.is_busy[key] and not is_only_parked then
    search.busy_keys = search.busy_keys + 1
  end
  search.is_busy[key] = true
  search.busy_events = search.busy_events + 1
  return search.busy_keys == MOST_BUSY_KEYS
end

-- choose_from_page advances the position over the entries, and adds the ones to lease to search.ids. It returns the
-- number of bytes read, and whether the search should stop. For speed, the loop calls few functions and keeps the IDs
-- as strings, because Redis is slow at formatting numbers.
local function choose_from_page(fetch, search, entries)
  local batch, progress, ids, events = fetch.batch, fetch.progress, search.ids, search.events
  local entry_keys = progress.has_key_rule and load_entry_keys(fetch, entries)
  local has_no_gap = #entries > 0 and sequence_of(entries[#entries][ID]) == progress.position + #entries
  local bytes, chosen = 0, #ids
  for i = 1, #entries do
    local id, fields = entries[i][1], entries[i][2]
    if has_no_gap or move_before(fetch, id) then
      local sequence = progress.position + 1
      local event = fields[1] == 'e' and fields[2] or '' -- event_of, inlined for speed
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
      elseif note_busy_event(search, fetch.keys, key) then
        return bytes, true
      end
    end
  end
  return bytes, false
end

-- search_log reads the log a page at a time until the batch is full. It returns the IDs and the events to lease.
local function search_log(fetch)
  local MOST_BUSY_EVENTS = 1000 -- the most events with busy keys to step over, to avoid blocking the server
  local KEYED_PAGE = 100   -- the minimum page size after a busy key, since such events don't fill the batch
  local SAMPLE_PAGE = 4    -- the first page's size under a byte limit; it shows how large the events are
  local batch, progress = fetch.batch, fetch.progress
  local search = {ids = {}, events = {}, busy_events = 0, busy_keys = 0, is_busy = {}}
  local fitting = batch.bytes_left < NEVER and SAMPLE_PAGE or PAGE -- an estimate of how many more events fit
  while batch.events_left > 0 and progress.position < progress.last and search.busy_events < MOST_BUSY_EVENTS do
    local wanted = search.busy_events > 0 and max(batch.events_left, KEYED_PAGE) or batch.events_left
    local count = min(wanted, fitting, PAGE)
    local entries = read_next(fetch, count)
    local bytes, is_over = choose_from_page(fetch, search, entries)
    if is_over then
      break
    elseif #entries < count then
      skip_gap(fetch, progress.last)
    end
    fitting = max(2, floor(batch.bytes_left * #entries / (bytes + 1)) + 1) -- bytes left / average event size
  end
  if search.busy_events > 0 then
    Batch.note_busy_key(batch)
  end
  return search.ids, search.events
end

-- lease_from_log leases new events whose key is free. It returns their count, the events, and either the first
-- sequence, if they are consecutive, or all the sequences.
local function lease_from_log(fetch)
  local before = fetch.progress.position
  local ids, events = search_log(fetch)
  for_each_page(ids, function(page)
    lease_first_time(fetch, page)
  end)
  Batch.note_skipped(fetch.batch, fetch.progress.position - before - #ids)

  local is_consecutive = #ids > 0 and sequence_of(ids[#ids]) - sequence_of(ids[1]) == #ids - 1
  if is_consecutive then
    return {count = #ids, events = events, first = sequence_of(ids[1])}
  end
  local sequences = {}
  for i = 1, #ids do
    sequences[i] = tonumber(string.sub(ids[i], 1, -3)) -- strip the "-0"
  end
  return {count = #ids, events = events, sequences = sequences}
end
