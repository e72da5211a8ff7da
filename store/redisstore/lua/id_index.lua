-- Maintains the ID index, a hash of ID → sequence for the events that find_ids.lua can't find in the log. An append
-- adds an ID, and the trim that removes the event or its tombstone removes the ID, so that the index lasts as long as
-- the log does.
--
-- A process with an idempotency window appends without the index, and so did earlier releases. The metadata's field
-- "indexed" therefore holds the sequence up to which the index is complete, and a process without a window indexes the
-- remaining events before it appends. For example, if "indexed" is 40 and the log ends at 45, it reads events 41 to 45.
-- While the field is missing, the hash must be ignored, because it may belong to an earlier partition with this name.
-- Includes: entries.lua

local AGAIN = 'again' -- the reply of a script that has more events to index

-- read_entries returns the log's entries from first to last, and the sequence up to which it has read. It stops early
-- after PAGE entries or a few megabytes, because copying them into a script blocks the server.
local function read_entries(log, first, last)
  local STEP, ENOUGH_BYTES = 50, 4 * 1024 * 1024
  local entries, bytes = {}, 0
  while first <= last and #entries < PAGE and bytes < ENOUGH_BYTES do
    local step = call('XRANGE', log, first, last, 'COUNT', STEP)
    for _, entry in ipairs(step) do
      entries[#entries + 1] = entry
      bytes = bytes + #entry[2][2] -- the value of the first field, which is the event
    end
    if #step < STEP then
      return entries, last
    end
    first = sequence_of(step[STEP][1]) + 1
  end
  return entries, min(first - 1, last)
end

-- index_next_ids indexes up to PAGE of the events after "indexed", and returns whether the index is now complete. The
-- partition's metadata must exist.
local function index_next_ids(meta, log, id_index)
  local high, stored_first, indexed, stray = unpack(call('HMGET', meta, 'high', 'first', 'indexed', 'stray'))
  local first = max(tonumber(indexed or 0) + 1, tonumber(stored_first or 1))
  local entries, last = read_entries(log, first, tonumber(high))
  local top_in_hashes = stray or ''
  local ids_and_sequences = {}
  for _, entry in ipairs(entries) do
    local event, _, highest = fields_of(entry)
    local id = event and id_of(event) -- nil for another program's entry
    local is_uuid = id and uuid_time(id)
    if id and (highest or not is_uuid) then -- a UUIDv7 without the field mi was the maximum, and needs no index entry
      ids_and_sequences[#ids_and_sequences + 1] = id
      ids_and_sequences[#ids_and_sequences + 1] = sequence_of(entry[1])
      if is_uuid and id > top_in_hashes then
        top_in_hashes = id
      end
    end
  end
  call('HSET', meta, 'indexed', last, 'stray', top_in_hashes) -- first, so that an out-of-memory server refuses the script
  if not indexed then
    call('UNLINK', id_index)
  end
  call_in_pages('HSET', id_index, ids_and_sequences)
  return last == tonumber(high)
end

-- unindex_ids removes the IDs of trimmed events, which lie at or before the sequence "last". If an ID was appended
-- again after an idempotency window, the index has the later event's sequence, and that entry must stay.
local function unindex_ids(id_index, ids, last)
  local trimmed = {}
  for id, sequence in pairs(load_fields(id_index, ids)) do
    if tonumber(sequence) <= last then
      trimmed[#trimmed + 1] = id
    end
  end
  call_in_pages('HDEL', id_index, trimmed)
end
