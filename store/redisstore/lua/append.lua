-- Appends a batch of events to the log of a partition, which is a Redis stream: all new ones in a row, or none. The append is idempotent: an event
-- whose ID the partition already has is reported as a duplicate, and not added again. With an expected sequence, it is also a compare-and-swap.
--
-- KEYS: metadata, log, the two hashes of IDs, late batches, what is left of erased events, their IDs, the optional index by event key
-- ARGV: the clock of a test or ''; idempotency window in ms; the expectation; 1 if the timestamps never decrease; 1 if the IDs are ascending UUIDv7s;
--       the ID of the stream; and then the events, all with different IDs. The expectation is '', or 'find' to only look up the IDs, or the expected
--       last sequence, a zero byte and an optional key. With a key, only later events with that key are a conflict
-- Returns the last sequence before the append, and then one of:
--   duplicates      a list with the place (index in the batch), sequence and entry of each event that the partition already has
--   duplicates, 1   nothing was appended, because a duplicate differs from the stored event in its bytes. Rheo must then compare them as JSON
--   false           nothing was appended, because the expectation has failed
--
-- Most of the script finds duplicates without an index entry for each ID, which saves memory. A UUIDv7 begins with the time at which it was made, so
-- most IDs are higher than all before them. Rheo keeps an ID in one of three places:
-- - An ID above all before it is only in the log. All other entries have the highest ID up to there in the field mi. So the highest ID
--   never decreases from entry to entry, and a binary search finds it (find_ids.lua).
-- - A batch of several ascending IDs below the highest is late, for example because another producer overtook it. It is one member of a sorted set, if no
--   other late ID lies between its first and its last.
-- - All other IDs are in a hash. There are two hashes. After each idempotency window the older one is emptied and gets the new IDs.
-- For example, of the batches {10, 50}, {20, 30} and {25}, the first is only in the log, the second is late, and 25 goes into a hash.
--
-- The function run, at the end, has the phases. Each gets the state "batch"; see new_batch. The fields of an entry are stored (entries.lua), so they must
-- not change. Redis does not undo a script that fails, so make all checks before the first write.
-- append_scheduled.lua runs this file as a function: it adds two KEYS at the end, and reads the length of the reply.
-- Includes: find_ids.lua, key_index.lua

local meta, log, late, erased, erased_ids, by_key = KEYS[1], KEYS[2], KEYS[5], KEYS[6], KEYS[7], KEYS[8]
local argv = ARGV      -- a local name is faster in the loops
local OPTIONS = 6      -- arguments before the events
local MAX_AHEAD = 1000 -- ms; an ID from further in the future must not become the highest, or all others would be late for long

-- How the IDs of a batch are kept.
local ALL_HIGHEST = 1 -- each is above all before it, so none is a duplicate
local ALL_LATE = 2    -- they are one late batch, and none is a duplicate
local ONE_BY_ONE = 3

-- choose_hashes says which of the two hashes gets new IDs. The one with the number "generation", 0 or 1, gets them for one window from "since".
local function choose_hashes(generation, since, now, window)
  local swaps = now >= since + window -- the hashes change their roles with this append
  local newer = swaps and 1 - generation or generation
  return {
    generation = newer,
    newer = KEYS[3 + newer],
    older = KEYS[4 - newer],
    swaps = swaps,
    older_counts = not swaps or now < since + 2 * window, -- each ID counts for a window, so after two none of them does
  }
end

-- new_batch returns the request and the metadata of the partition, or nil and an error reply. prelude.lua explains the stored fields.
local function new_batch()
  local test_time, window, expectation, times_ascend, ids_ascend, stream_id = unpack(argv, 1, OPTIONS)
  local high, latest, top, stray, generation, since, first, id = unpack(
    call('HMGET', meta, 'high', 'latest', 'top', 'stray', 'generation', 'since', 'first', 'id'))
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
    -- These stay as they are.
    count = #argv - OPTIONS,
    now = now,
    window = tonumber(window),
    expectation = expectation, -- or 'find', to only look for the IDs, as schedule.go does
    ids_ascend = ids_ascend == '1',
    times_ascend = times_ascend == '1' and not begins_before_log_ends,
    first = tonumber(first or 1), -- the first and last sequence of the partition, before the append
    last_before = tonumber(high),
    hashes = choose_hashes(tonumber(generation), tonumber(since), now, tonumber(window)),
    find_id = new_finder(log, tonumber(high)),
    -- These change.
    last = tonumber(high),       -- the last sequence
    latest = latest,             -- the latest timestamp, or false
    top_in_log = top or '',      -- the highest ID that is only in the log
    top_in_hashes = stray or '', -- the highest in the hashes
    ids = {},                    -- a cache by place in the batch; see id_at
    duplicates = {},             -- sequences of the events that the partition already has, by place
    hashed = {},                 -- IDs and sequences for the newer hash
  }
end

local function id_at(batch, i)
  batch.ids[i] = batch.ids[i] or id_of(argv[OPTIONS + i])
  return batch.ids[i]
end

-- find_in_hash adds to batch.duplicates what a hash of IDs has.
local function find_in_hash(batch, key)
  for first = 1, batch.count, PAGE do
    local last = min(batch.count, first + PAGE - 1)
    for i = first, last do
      id_at(batch, i)
    end
    for i, sequence in ipairs(call('HMGET', key, unpack(batch.ids, first, last))) do
      if sequence and tonumber(sequence) >= batch.first then -- the ID of an event that was removed can be used again
        batch.duplicates[first + i - 1] = tonumber(sequence)
      end
    end
  end
end

-- is_late_batch returns whether the sorted set can keep the ascending IDs of the batch. Then all its events are new.
local function is_late_batch(batch)
  local lowest, highest = id_at(batch, 1), id_at(batch, batch.count)
  if batch.count == 1 or next(batch.duplicates) or highest > batch.top_in_log then
    return false
  elseif lowest <= batch.top_in_hashes then -- it may be in a hash
    return false
  elseif uuid_time(lowest) < batch.now - batch.window then -- the set drops IDs that are two windows old, which would be too early for this one
    return false
  end
  local _, next_id = batch.find_id(lowest)
  if not next_id or next_id <= highest then -- the log has an ID in the range of the batch, which may be a duplicate
    return false
  end
  local first_id = next_late_batch(late, lowest)
  return not first_id or first_id > highest
end

local function is_all_highest(batch)
  local lowest = id_at(batch, 1)
  return lowest > batch.top_in_log and lowest > batch.top_in_hashes and uuid_time(id_at(batch, batch.count)) <= batch.now + MAX_AHEAD
end

-- find_duplicates fills batch.duplicates, and returns how the IDs of the batch are kept.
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
  if not batch.hashes.swaps then -- with a swap, this hash has only IDs that are older than the window
    find_in_hash(batch, batch.hashes.newer)
  end
  if batch.hashes.older_counts and call('EXISTS', batch.hashes.older) == 1 then
    find_in_hash(batch, batch.hashes.older)
  end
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

-- entry_of returns the entry of an event that the partition has or had.
local function entry_of(sequence)
  local entry = call('XRANGE', log, sequence, sequence)[1]
  if not entry then
    local event = call('ZRANGEBYSCORE', erased, sequence, sequence)[1]
    entry = event and {format_integer(sequence) .. '-0', {'e', event}}
  end
  return entry or false
end

-- describe_duplicates returns the second part of the reply.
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

-- is_same_content returns whether two events have the same ID, key, type and payload, byte by byte. An erased event has no payload left,
-- and counts as the same.
local function is_same_content(stored, event)
  local pattern = '^-?%d+(%z[^%z]*%z[^%z]*%z[^%z]*)%z[^%z]*(%z.*)$' -- timestamp, (ID, key, type), metadata, (payload); see entries.lua
  local names, payload = string.match(stored or '', pattern)
  local other_names, other_payload = string.match(event, pattern)
  local is_erased = payload == '\0'
  return is_erased or (names == other_names and payload == other_payload)
end

local function has_other_content(duplicates)
  for _, duplicate in ipairs(duplicates) do
    local place, _, entry = unpack(duplicate)
    if entry and not is_same_content(fields_of(entry), argv[OPTIONS + place]) then
      return true
    end
  end
  return false
end

-- is_as_expected returns whether the partition ends with the expected sequence, or none of its later events has the key that counts.
local function is_as_expected(batch)
  local STEP = 100 -- entries in one read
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

-- keep_id chooses where the ID of the event batch.last is kept. It returns the highest ID up to there if the entry needs it as a field.
local function keep_id(batch, id)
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
  -- A UUIDv7 needs the field even if batch.top_in_log is '', because its entry would otherwise claim that it is the highest.
  return (time or batch.top_in_log ~= '') and batch.top_in_log or nil
end

-- append_event appends an event together with the fields that its entry needs: e is the event, mx the latest timestamp so far, and mi the highest ID.
local function append_event(batch, i, id_keeping)
  local event = argv[OPTIONS + i]
  local later -- the latest timestamp, if it is not the event's own
  if not batch.times_ascend then
    local time = timestamp_of(event)
    if batch.latest and is_before(time, batch.latest) then
      later = batch.latest
    else
      batch.latest = time
    end
  end
  batch.last = batch.last + 1
  local highest = id_keeping == ALL_LATE and batch.top_in_log or keep_id(batch, id_at(batch, i))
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

local function append_events(batch, id_keeping)
  local last_place = batch.count -- of the last event that is appended
  if id_keeping == ALL_HIGHEST and batch.times_ascend then -- the usual case, in which no entry needs a further field
    -- BenchmarkStore/append/batch=100 needs this loop.
    local base = batch.last_before
    for i = 1, batch.count do
      call('XADD', log, base + i, 'e', argv[OPTIONS + i])
    end
    batch.last = base + batch.count
    batch.top_in_log = id_at(batch, batch.count)
  else
    for i = 1, batch.count do
      if not batch.duplicates[i] then
        last_place = i
        append_event(batch, i, id_keeping)
      end
    end
  end
  if batch.times_ascend then
    batch.latest = timestamp_of(argv[OPTIONS + last_place])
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

local function save_hashed(batch)
  local hashes = batch.hashes
  if hashes.swaps then
    call('UNLINK', hashes.newer)
    if not hashes.older_counts then
      call('UNLINK', hashes.older)
    end
    call('HSET', meta, 'generation', hashes.generation, 'since', batch.now)
  end
  local is_new = hashes.swaps or call('EXISTS', hashes.newer) == 0
  for first = 1, #batch.hashed, 2 * PAGE do
    call('HSET', hashes.newer, unpack(batch.hashed, first, min(#batch.hashed, first + 2 * PAGE - 1)))
  end
  if is_new then
    call('PEXPIRE', hashes.newer, 2 * batch.window) -- then its last ID has left the window
  end
  call('HSET', meta, 'stray', batch.top_in_hashes)
end

-- save_late_batch also drops the late batches whose IDs are two windows old.
local function save_late_batch(batch)
  call('ZADD', late, 0, encode_late_batch(id_at(batch, 1), id_at(batch, batch.count), batch.last_before + 1, batch.count))
  call('ZREMRANGEBYLEX', late, '-', '(' .. uuid_prefix(max(0, batch.now - 2 * batch.window)))
end

local function run()
  local batch, failure = new_batch()
  if failure then
    return failure
  end
  local id_keeping = find_duplicates(batch)
  local duplicates = describe_duplicates(batch)
  if batch.expectation == 'find' then
    return {batch.last_before, duplicates}
  elseif has_other_content(duplicates) then
    return {batch.last_before, duplicates, 1}
  elseif #duplicates == batch.count then -- before the expectation, so that repeating a successful append is no conflict
    return {batch.last_before, duplicates}
  elseif batch.expectation ~= '' and not is_as_expected(batch) then
    return {batch.last_before, false}
  end
  append_events(batch, id_keeping)
  if call('EXISTS', by_key) == 1 then
    index_keys(batch)
  end
  if id_keeping == ALL_LATE then
    save_late_batch(batch)
  end
  if #batch.hashed > 0 then
    save_hashed(batch)
  end
  call('HSET', meta, 'high', batch.last, 'latest', batch.latest, 'top', batch.top_in_log)
  return {batch.last_before, duplicates}
end

return run()
