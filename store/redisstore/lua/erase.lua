-- Removes the key, the metadata and the payload of events, and finishes the events for all groups.
-- KEYS: metadata, log, erased events, IDs of erased events, index by key, and nine keys of each group
-- ARGV: the number of ranges, the first and last sequence of each range, and the names of all groups
-- Returns the number of events that had content. Or it returns names of groups; see groups.lua.
--
-- Redis cannot change an entry of a stream. So the entry is removed, and what is left of the event is kept beside the log.
local meta, log, erased, erased_ids, by_key = unpack(KEYS, 1, 5)
local ranges = tonumber(ARGV[1])

local ends = call('HMGET', meta, 'high', 'first')
if not ends[1] then
  return missing_key('LOSTMETA', meta)
end
local oldest = tonumber(ends[2] or 1)
local groups, others = read_groups(log, 6, 2 + 2 * ranges)
if #others > 0 then
  return others
end

-- erase_events erases the events of a range, and returns how many.
local function erase_events(first, last)
  local count = 0
  while true do
    local entries, entry_ids, events, ids = call('XRANGE', log, first, last, 'COUNT', PAGE), {}, {}, {}
    for _, entry in ipairs(entries) do
      local sequence, event = sequence_of(entry[1]), fields_of(entry) or ''
      local timestamp, id, type = string.match(event, '^(-?%d+)%z([^%z]*)%z[^%z]*%z([^%z]*)%z')
      if timestamp then -- if not, somebody else has added the entry
        entry_ids[#entry_ids + 1] = entry[1]
      end
      if timestamp and sequence >= oldest then
        events[#events + 1] = sequence
        events[#events + 1] = table.concat({timestamp, id, '', type, '', ''}, '\0')
        ids[#ids + 1], ids[#ids + 2] = id, sequence
      end
    end
    if #entry_ids > 0 then
      call('XDEL', log, unpack(entry_ids)) -- first, because a server that is out of memory refuses a script that begins with ZADD
      unindex_entries(by_key, entries)
      count = count + #entry_ids
    end
    if #events > 0 then
      call('ZADD', erased, unpack(events))
      call('HSET', erased_ids, unpack(ids))
    end
    if #entries < PAGE then
      return count
    end
    first = sequence_of(entries[PAGE][1]) + 1
  end
end

-- finish_pending finishes the events of a range that a group has begun.
local function finish_pending(group, first, last)
  local lanes = open_lanes(call('HGET', group.state, 'ranks'), unpack(group.lane_keys))
  while true do
    local sequences = {}
    for i, p in ipairs(call('XPENDING', log, group.name, first, last, PAGE)) do
      sequences[i] = sequence_of(p[1])
    end
    if #sequences == 0 then
      return
    end
    remove_pending(log, group.name, sequences)
    call('UNLINK', group.batches)
    if change_lanes(lanes, sequences) then
      call('HSET', group.state, 'waits', 0)
    end
  end
end

-- forget_events removes what a group knows about the events of a range.
local function forget_events(group, first, last)
  if group.is_created then
    finish_pending(group, first, last)
  end
  local sequences = {}
  for sequence = first, last do
    sequences[#sequences + 1] = sequence
  end
  remove_fields(group.reasons, sequences)
  remove_fields(group.strikes, sequences)
  call('ZREMRANGEBYSCORE', group.dead, first, last)
end

local count = 0
for i = 2, 2 * ranges, 2 do
  local first, last = tonumber(ARGV[i]), tonumber(ARGV[i + 1])
  count = count + erase_events(first, last)
  for _, group in ipairs(groups) do
    forget_events(group, first, last)
  end
end
return {count}
