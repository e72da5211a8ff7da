-- Creates the metadata hash of a partition. If the hash exists, only its field id changes. If the hash was lost, for
-- example by eviction, but the log (a Redis stream) was not, it rebuilds the hash from the log, so that no sequence is
-- used twice.
-- KEYS: metadata, log, index by key
-- ARGV: the time of a test's clock or ''; 1 if the stream has IndexKeys, so that queries can find events by key; the ID of the stream
-- Returns 1, or 0 if the hash exists.
--
-- The fields are the first and last sequence (first, high), the latest timestamp (latest), and what append.lua needs to find duplicate IDs (top, stray,
-- generation, since). prelude.lua lists them. They are stored, so their names must not change.
-- Includes: entries.lua

local meta, log, by_key = unpack(KEYS)
local test_time, indexes_keys, stream_id = unpack(ARGV)

-- find_last_entry skips entries that Rheo has not written. An entry is {ID, fields}.
local function find_last_entry()
  local entry = call('XREVRANGE', log, '+', '-', 'COUNT', 1)[1]
  while entry and not fields_of(entry) do
    entry = call('XREVRANGE', log, '(' .. entry[1], '-', 'COUNT', 1)[1]
  end
  return entry
end

-- read_log returns what the log tells about the metadata.
local function read_log()
  local last_entry = find_last_entry()
  if not last_entry then
    return {first = 1, high = 0, highest_id = ''}
  end
  local first_entry = call('XRANGE', log, '-', '+', 'COUNT', 1)[1]
  local _, latest = timestamps_of(last_entry)
  local _, highest_id = ids_of(last_entry)
  return {first = sequence_of(first_entry[1]), high = sequence_of(last_entry[1]), highest_id = highest_id, latest = latest}
end

if indexes_keys == '1' and call('XLEN', log) == 0 then
  -- The empty member creates the index. An index must be complete, so it can begin only with an empty log; see key_index.lua.
  call('ZADD', by_key, 0, '')
end
if call('EXISTS', meta) == 1 then
  call('HSET', meta, 'id', stream_id)
  return 0
end

local found = read_log()
local now = current_time(test_time)
-- An event ID (a UUIDv7) above all before it is kept only in the log, and top is the highest of those. IDs that come out of order may go into one of two
-- hashes: generation says into which, and since says from when. Stray is the highest ID in them. The log does not tell stray, so it starts at top.
call('HSET', meta, 'high', found.high, 'top', found.highest_id, 'stray', found.highest_id, 'generation', 0, 'id', stream_id, 'since', now)
if found.first > 1 then
  call('HSET', meta, 'first', found.first)
end
if found.latest then
  call('HSET', meta, 'latest', found.latest)
end
return 1
