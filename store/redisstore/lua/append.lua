-- Atomically appends a batch of events to a partition's log. The append is idempotent: an event whose ID is already in
-- the partition is reported as a duplicate instead of being added. With an expected sequence, it is also a
-- compare-and-swap.
--
-- KEYS: metadata, log, the two window hashes, late batches, tombstones, erased IDs, the optional key index, ID index
-- ARGV: test clock or ''; idempotency window in ms, or 0; expectation; 1 if the timestamps never decrease; 1 if the IDs
--       are ascending UUIDv7s; stream ID; then the events, whose IDs must be distinct
-- Expectation: '' for none, 'find' to only look up the IDs, or the expected last sequence followed by a zero byte and
--       an optional key. With a key, only later events that have this key cause a conflict.
-- Returns the last sequence before the append, followed by one of:
--   duplicates      the batch index, sequence and log entry of each event that was already in the partition
--   duplicates, 1   nothing was appended, because a duplicate's bytes differ; the caller must compare them as JSON
--   false           nothing was appended, because the expectation failed
-- With 'find', the first value is instead the number of events that the ID index doesn't cover. The script returns
-- AGAIN if it has only made progress on completing that index, and has appended nothing.
--
-- Most of the script detects duplicates without spending memory on an index entry per ID. A UUIDv7 starts with its
-- creation time, so most IDs are higher than all earlier ones. Each ID is tracked in one of three ways:
--   - An ID that is higher than all earlier ones is stored only in the log. All other entries carry the highest ID so
--     far in the field mi, so that a binary search on this running maximum finds the ID (find_ids.lua).
--   - Several ascending IDs below the maximum form a "late batch", for example when another producer overtook this one.
--     The batch takes a single member of a sorted set, provided that its ID range overlaps no other late batch.
--   - All other IDs go into a hash. That is the ID index (id_index.lua), unless the process has an idempotency window.
--     It then uses one of two window hashes, and empties and reuses the older one after each window.
--
-- For example, of the batches {10, 50}, {20, 30} and {25}, the first is only in the log, the second is a late batch,
-- and 25 goes into a hash.
--
-- Start reading at the function run. Redis doesn't roll back a failed script, so all checks must precede the first
-- write, apart from completing the ID index, which is always harmless. append_scheduled.lua runs this file as a
-- function, passing two extra KEYS and inspecting the length of the reply.
-- Includes: find_ids.lua, key_index.lua, id_index.lua

local meta, log, late, erased, erased_ids, by_key, id_index = KEYS[1], KEYS[2], KEYS[5], KEYS[6], KEYS[7], KEYS[8], KEYS[9]
local argv = ARGV      -- a local is faster than a global in the loops
local OPTIONS = 6      -- the number of arguments before the events
-- An ID that is more than this many ms in the future must not become the maximum, because all normal IDs would then
-- need an index entry for a long time.
local MAX_AHEAD = 1000

-- How a batch's IDs are tracked.
local ALL_HIGHEST = 1 -- each ID is higher than all earlier ones, so there are no duplicates
local ALL_LATE = 2    -- the IDs form one late batch, and there are no duplicates
local ONE_BY_ONE = 3

-- choose_hashes decides which of the two window hashes receives new IDs. The hash numbered "generation" (0 or 1)
-- receives them for one idempotency window, starting at the time "since".
local function choose_hashes(generation, since, now, window)
  local swaps = now >= since + window -- this append rotates the hashes
  local newer = swaps and 1 - generation or generation
  return {
    generation = newer,
    newer = KEYS[3 + newer],
    older = KEYS[4 - newer],
    swaps = swaps,
    -- IDs are only remembered for one window, so after two windows without a rotation, both hashes are obsolete.
    older_counts = not swaps or now < since + 2 * window,
  }
end

-- new_batch returns the state that all phases share, built from the request and the partition's metadata (see
-- prelude.lua for its fields). On failure it returns nil and an error reply.
local function new_batch()
  local test_time, window, expectation, times_ascend, ids_ascend, stream_id = unpack(argv, 1, OPTIONS)
  local high, latest, top, stray, generation, since, first, id, indexed = unpack(
    call('HMGET', meta, 'high', 'latest', 'top', 'stray', 'generation', 'since', 'first', 'id', 'indexed'))
  if not high then
    return nil, missing_key('LOSTMETA', meta)
  elseif id and id ~= stream_id then
    return nil, other_id(id, meta)
  elseif tonumber(high) > 0 and call('EXISTS', log) == 0 then
    return nil, missing_key('LOSTLOG', log)
  end
  local now = current_time(test_time)
  local begins_before_log_ends = times_ascend == '1' and latest and is_before(timestamp_of(argv[OPTIONS + 1]), latest)
  return {
    -- Read-only fields.
    count = #argv - OPTIONS,
    now = now,
    window = tonumber(window),
    expectation = expectation, -- 'find' only looks up the IDs, for schedule.go
    ids_ascend = ids_ascend == '1',
    times_ascend = times_ascend == '1' and not begins_before_log_ends,
    first = tonumber(first or 1), -- the partition's first and last sequence before the append
    last_before = tonumber(high),
    indexed = indexed and tonumber(indexed), -- where the ID index ends, or false if the partition has none
    hashes = window ~= '0' and choose_hashes(tonumber(generation), tonumber(since), now, tonumber(window)),
    find_id = new_finder(log, tonumber(high)),
    -- Fields that the phases update.
    last = tonumber(high),
    latest = latest,             -- the latest timestamp, or false
    top_in_log = top or '',      -- the highest ID that is stored only in the log
    top_in_hashes = stray or '', -- an upper bound for the UUIDv7s in the hashes
    ids = {},                    -- batch index → ID, cached by id_at
    duplicates = {},             -- batch index → sequence of the stored event with the same ID
    hashed = {},                 -- pairs of ID and sequence to add to a hash
  }
end

local function id_at(batch, i)
  batch.ids[i] = batch.ids[i] or id_of(argv[OPTIONS + i])
  return batch.ids[i]
end

-- find_in_hash looks up the batch's IDs in one ID hash, and records the hits in batch.duplicates.
local function find_in_hash(batch, key)
  for first = 1, batch.count, PAGE do
    local last = min(batch.count, first + PAGE - 1)
    for i = first, last do
      id_at(batch, i)
    end
    for i, sequence in ipairs(call('HMGET', key, unpack(batch.ids, first, last))) do
      if sequence and tonumber(sequence) >= batch.first then -- a trimmed event's ID may be reused
        batch.duplicates[first + i - 1] = tonumber(sequence)
      end
    end
  end
end

-- find_in_hashes looks up the batch's IDs in every hash that may contain them.
local function find_in_hashes(batch)
  if batch.indexed then
    find_in_hash(batch, id_index)
  end
  local hashes = batch.hashes
  if hashes then
    if not hashes.swaps then -- a hash that is about to be emptied has only IDs older than the window
      find_in_hash(batch, hashes.newer)
    end
    if hashes.older_counts and call('EXISTS', hashes.older) == 1 then
      find_in_hash(batch, hashes.older)
    end
  elseif batch.indexed ~= batch.last_before then -- 'find' must not write, so it hasn't completed the index
    find_in_hash(batch, KEYS[3])
    find_in_hash(batch, KEYS[4])
  end
end

-- is_late_batch reports whether a batch of ascending IDs can be tracked as one late batch, which also proves that it
-- contains no duplicates.
local function is_late_batch(batch)
  local lowest, highest = id_at(batch, 1), id_at(batch, batch.count)
  if batch.count == 1 or next(batch.duplicates) or highest > batch.top_in_log then
    return false
  elseif lowest <= batch.top_in_hashes then -- a hash may contain one of the IDs
    return false
  end
  local _, next_id = batch.find_id(lowest)
  if not next_id or next_id <= highest then -- the log has an ID in the batch's range: a possible duplicate
    return false
  end
  local first_id = next_late_batch(late, lowest)
  return not first_id or first_id > highest
end

local function is_all_highest(batch)
  local lowest = id_at(batch, 1)
  return lowest > batch.top_in_log and lowest > batch.top_in_hashes and uuid_time(id_at(batch, batch.count)) <= batch.now + MAX_AHEAD
end

-- find_duplicates fills batch.duplicates and returns how to track the batch's IDs.
local function find_duplicates(batch)
  if batch.ids_ascend and is_all_highest(batch) then
    return ALL_HIGHEST
  end
  if call('EXISTS', erased_ids) == 1 then
    find_in_hash(batch, erased_ids)
  end
  if batch.ids_ascend and is_late_batch(batch) then
    return ALL_LATE
  end
  find_in_hashes(batch)
  local has_late = call('EXISTS', late) == 1
  for i = 1, batch.count do
    local id = id_at(batch, i)
    if not batch.duplicates[i] and uuid_time(id) and id <= batch.top_in_log then
      local sequence = batch.find_id(id) or (has_late and find_in_late_batches(log, late, id))
      if sequence and sequence >= batch.first then
        batch.duplicates[i] = sequence
      end
    end
  end
  return ONE_BY_ONE
end

-- entry_of returns an event's log entry. For an erased event, it builds an entry from the tombstone.
local function entry_of(sequence)
  local entry = call('XRANGE', log, sequence, sequence)[1]
  if not entry then
    local event = call('ZRANGEBYSCORE', erased, sequence, sequence)[1]
    entry = event and {format_integer(sequence) .. '-0', {'e', event}}
  end
  return entry or false
end

local function describe_duplicates(batch)
  local duplicates = {}
  if not next(batch.duplicates) then
    return duplicates
  end
  for i = 1, batch.count do
    if batch.duplicates[i] then
      duplicates[#duplicates + 1] = {i, batch.duplicates[i], entry_of(batch.duplicates[i])}
    end
  end
  return duplicates
end

-- is_same_content reports whether two events have byte-identical IDs, keys, types and payloads. An erased event has no
-- payload left to compare, so it always matches.
local function is_same_content(stored, event)
  -- The pattern matches timestamp, (ID, key, type), metadata, (payload). See entries.lua.
  local pattern = '^-?%d+(%z[^%z]*%z[^%z]*%z[^%z]*)%z[^%z]*(%z.*)$'
  local names, payload = string.match(stored or '', pattern)
  local other_names, other_payload = string.match(event, pattern)
  local is_erased = payload == '\0'
  return is_erased or (names == other_names and payload == other_payload)
end

local function has_other_content(duplicates)
  for _, duplicate in ipairs(duplicates) do
    local index, _, entry = unpack(duplicate)
    if entry and not is_same_content(fields_of(entry), argv[OPTIONS + index]) then
      return true
    end
  end
  return false
end

-- is_as_expected reports whether the partition ends at the expected sequence. If the expectation names a key, later
-- events are allowed as long as they have other keys.
local function is_as_expected(batch)
  local STEP = 100 -- entries per read
  local expected, key = string.match(batch.expectation, '^(-?%d+)%z(.*)$')
  local seen = tonumber(expected)
  if key == '' or seen >= batch.last_before then
    return seen == batch.last_before
  end
  repeat
    local entries = call('XRANGE', log, format_integer(seen + 1), '+', 'COUNT', STEP)
    for _, entry in ipairs(entries) do
      local entry_key = string.match(fields_of(entry) or '', '^-?%d+%z[^%z]*%z([^%z]*)')
      if entry_key == key then
        return false
      end
      seen = sequence_of(entry[1])
    end
  until #entries < STEP
  return true
end

-- track_id decides how to track the ID of the event at batch.last. It returns the value for the entry's mi field (the
-- highest ID so far), or nil if the entry doesn't need the field.
local function track_id(batch, id)
  local time = uuid_time(id)
  if time and id > batch.top_in_log and time <= batch.now + MAX_AHEAD then
    batch.top_in_log = id
    return nil
  end
  if time and id > batch.top_in_hashes then
    batch.top_in_hashes = id
  end
  batch.hashed[#batch.hashed + 1] = id
  batch.hashed[#batch.hashed + 1] = batch.last
  -- A UUIDv7's entry needs mi even if the value is empty, because otherwise its own ID would count as the maximum.
  return (time or batch.top_in_log ~= '') and batch.top_in_log or nil
end

-- append_event adds one log entry, with the running maximums mx and mi where they are needed (see entries.lua).
local function append_event(batch, i, id_tracking)
  local event = argv[OPTIONS + i]
  local later -- the latest timestamp so far, if this event is older
  if not batch.times_ascend then
    local time = timestamp_of(event)
    if batch.latest and is_before(time, batch.latest) then
      later = batch.latest
    else
      batch.latest = time
    end
  end
  batch.last = batch.last + 1
  local highest = id_tracking == ALL_LATE and batch.top_in_log or track_id(batch, id_at(batch, i))
  if later and highest then
    call('XADD', log, batch.last, 'e', event, 'mx', later, 'mi', highest)
  elseif later then
    call('XADD', log, batch.last, 'e', event, 'mx', later)
  elseif highest then
    call('XADD', log, batch.last, 'e', event, 'mi', highest)
  else
    call('XADD', log, batch.last, 'e', event)
  end
end

local function append_events(batch, id_tracking)
  local last_index = batch.count -- the batch index of the last event appended
  if id_tracking == ALL_HIGHEST and batch.times_ascend then -- the common case: no entry needs mx or mi
    -- Skipping append_event's work per event is measurably faster (BenchmarkStore/append/batch=100).
    local base = batch.last_before
    for i = 1, batch.count do
      call('XADD', log, base + i, 'e', argv[OPTIONS + i])
    end
    batch.last = base + batch.count
    batch.top_in_log = id_at(batch, batch.count)
  else
    for i = 1, batch.count do
      if not batch.duplicates[i] then
        last_index = i
        append_event(batch, i, id_tracking)
      end
    end
  end
  if batch.times_ascend then
    batch.latest = timestamp_of(argv[OPTIONS + last_index])
  end
end

local function index_keys(batch)
  local members, sequence = {}, batch.last_before
  for i = 1, batch.count do
    if not batch.duplicates[i] then
      sequence = sequence + 1
      add_member(members, argv[OPTIONS + i], sequence)
    end
  end
  index_members(by_key, members)
end

local function save_in_window_hash(batch)
  local hashes = batch.hashes
  if hashes.swaps then
    call('UNLINK', hashes.newer)
    if not hashes.older_counts then
      call('UNLINK', hashes.older)
    end
    call('HSET', meta, 'generation', hashes.generation, 'since', batch.now)
  end
  local is_new = hashes.swaps or call('EXISTS', hashes.newer) == 0
  call_in_pages('HSET', hashes.newer, batch.hashed)
  if is_new then
    call('PEXPIRE', hashes.newer, 2 * batch.window) -- by then, all its IDs are older than the window
  end
end

local function save_hashed(batch)
  if batch.hashes then
    save_in_window_hash(batch)
  else
    call_in_pages('HSET', id_index, batch.hashed)
  end
  call('HSET', meta, 'stray', batch.top_in_hashes)
end

local function save_ends(batch)
  local last = format_integer(batch.last)
  if batch.hashes then
    call('HSET', meta, 'high', last, 'latest', batch.latest, 'top', batch.top_in_log)
  else
    call('HSET', meta, 'high', last, 'latest', batch.latest, 'top', batch.top_in_log, 'indexed', last)
  end
end

local function run()
  local batch, failure = new_batch()
  if failure then
    return failure
  end
  local needs_index = batch.window == 0 and batch.expectation ~= 'find'
  if needs_index and batch.indexed ~= batch.last_before then
    if not index_next_ids(meta, log, id_index) then
      return AGAIN
    end
    batch = new_batch() -- the metadata has changed
  end
  local id_tracking = find_duplicates(batch)
  local duplicates = describe_duplicates(batch)
  if batch.expectation == 'find' then
    return {batch.last_before - max(batch.indexed or 0, batch.first - 1), duplicates}
  elseif has_other_content(duplicates) then
    return {batch.last_before, duplicates, 1}
  elseif #duplicates == batch.count then -- before the expectation, so that retrying an append isn't a conflict
    return {batch.last_before, duplicates}
  elseif batch.expectation ~= '' and not is_as_expected(batch) then
    return {batch.last_before, false}
  end
  append_events(batch, id_tracking)
  if call('EXISTS', by_key) == 1 then
    index_keys(batch)
  end
  if id_tracking == ALL_LATE then
    call('ZADD', late, 0, encode_late_batch(id_at(batch, 1), id_at(batch, batch.count), batch.last_before + 1, batch.count))
  end
  if #batch.hashed > 0 then
    save_hashed(batch)
  end
  save_ends(batch)
  return {batch.last_before, duplicates}
end

return run()
