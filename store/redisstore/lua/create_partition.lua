-- Creates a partition's metadata hash (see prelude.lua for its fields). If the hash exists, only its stream ID is
-- updated. If the hash was lost, for example to eviction, but the log survived, the hash is rebuilt from the log so
-- that no sequence is used twice.
-- KEYS: metadata, log, key index
-- ARGV: test clock or ''; 1 if the stream has IndexKeys; stream ID
-- Returns 1, or 0 if the hash already exists.
-- Includes: entries.lua

local meta, log, by_key = unpack(KEYS)
local test_time, indexes_keys, stream_id = unpack(ARGV)

-- find_last_entry skips entries that Rheo didn't write.
local function find_last_entry()
  local entry = call('XREVRANGE', log, '+', '-', 'COUNT', 1)[1]
  while entry and not fields_of(entry) do
    entry = call('XREVRANGE', log, '(' .. entry[1], '-', 'COUNT', 1)[1]
  end
  return entry
end

-- read_log recovers the metadata as far as possible.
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
  -- Adding the empty member creates the index. An index must cover every event, so it can only be created while the log
  -- is empty (key_index.lua).
  call('ZADD', by_key, 0, '')
end
if call('EXISTS', meta) == 1 then
  call('HSET', meta, 'id', stream_id)
  return 0
end

local found = read_log()
local now = current_time(test_time)
-- "stray" is an upper bound for the UUIDv7s in the ID hashes. The log doesn't record it, so it starts at the log's
-- highest ID.
call('HSET', meta, 'high', found.high, 'top', found.highest_id, 'stray', found.highest_id, 'generation', 0, 'id', stream_id, 'since', now)
if found.first > 1 then
  call('HSET', meta, 'first', found.first)
end
if found.latest then
  call('HSET', meta, 'latest', found.latest)
end
return 1
