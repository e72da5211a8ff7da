-- Erases events of one partition, for example because they have personal data: it removes their key, metadata and payload. It also finishes the
-- events for all groups, and removes their dead letters and error texts. trim.go calls it, with a bounded number of events.
-- KEYS: metadata, log, erased events, IDs of erased events, index by key, and the keys of each group (group_keys.lua)
-- ARGV: the number of ranges, the first and last sequence of each range, and the names of all groups
-- Returns the number of events that had content. If the caller has left out groups, it changes nothing and returns their names; see all_groups.lua.
--
-- Redis cannot change an entry of a stream. So the script deletes the entry, and keeps a tombstone with the timestamp, ID and type in the sorted set
-- "erased". The hash erased_ids lets an append still recognize the ID as a duplicate. Entries before the partition's first event get no tombstone:
-- they were trimmed, and only kept for a group.
--
-- Tombstones are stored in the format of events, and fetches count them to tell an erased event from a lost one.
-- If you store anything new about an event, remove it here, too.
-- Includes: entries.lua, key_index.lua, all_groups.lua, lanes.lua

local meta, log, erased, erased_ids, by_key = unpack(KEYS, 1, 5)
local FIRST_GROUP_KEY, FIRST_RANGE = 6, 2
local first_group_name = FIRST_RANGE + 2 * tonumber(ARGV[1])

local high, stored_first = unpack(call('HMGET', meta, 'high', 'first'))
if not high then -- the last sequence, which each partition has
  return missing_key('LOSTMETA', meta)
end
local oldest = tonumber(stored_first or 1) -- the partition's first event
local groups, left_out = read_groups(log, FIRST_GROUP_KEY, first_group_name)
if #left_out > 0 then
  return left_out
end

-- tombstone_of returns an event without its key, metadata and payload, and its ID. It returns nil if the entry is not in Rheo's format.
local function tombstone_of(entry)
  local timestamp, id, event_type = string.match(fields_of(entry) or '', '^(-?%d+)%z([^%z]*)%z[^%z]*%z([^%z]*)%z') -- see entries.lua
  if not timestamp then
    return nil
  end
  return table.concat({timestamp, id, '', event_type, '', ''}, '\0'), id
end

-- erase_entries replaces up to PAGE entries with tombstones, and returns how many were events.
local function erase_entries(entries)
  local entry_ids, erased_args, erased_id_args = {}, {}, {}
  for _, entry in ipairs(entries) do
    local sequence = sequence_of(entry[ID])
    local tombstone, id = tombstone_of(entry)
    if tombstone then
      table.insert(entry_ids, entry[ID])
    end
    if tombstone and sequence >= oldest then
      table.insert(erased_args, sequence)
      table.insert(erased_args, tombstone)
      table.insert(erased_id_args, id)
      table.insert(erased_id_args, sequence)
    end
  end
  if #entry_ids > 0 then
    call('XDEL', log, unpack(entry_ids)) -- first, because a server that is out of memory refuses a script that begins with ZADD
    unindex_entries(by_key, entries)
  end
  if #erased_args > 0 then
    call('ZADD', erased, unpack(erased_args))
    call('HSET', erased_ids, unpack(erased_id_args))
  end
  return #entry_ids
end

-- erase_range erases the events of a range, and returns how many.
local function erase_range(first, last)
  local count = 0
  while true do
    local entries = call('XRANGE', log, first, last, 'COUNT', PAGE)
    count = count + erase_entries(entries)
    if #entries < PAGE then
      return count
    end
    first = sequence_of(entries[PAGE][ID]) + 1
  end
end

-- finish_pending removes a range from a group's unfinished events: from its Redis pending list, and from its index of waiting events (lanes.lua).
local function finish_pending(group, first, last)
  local lanes = lanes_of(call('HGET', group.state, 'ranks'), group.lane_keys) -- nil unless the group has that index
  local sequences = list_pending(group, first, last, PAGE)
  while #sequences > 0 do
    remove_pending(log, group.name, sequences)
    call('UNLINK', group.batches) -- settle.lua acknowledges the leases in this hash without checking them
    local has_changed = change_lanes(lanes, sequences)
    if has_changed then -- the next event of a key may be due now, so the next fetch must look for it
      request_scan(group)
    end
    sequences = list_pending(group, first, last, PAGE)
  end
end

-- forget_events removes what a group knows about the events of a range.
local function forget_events(group, first, last)
  if group.has_pending_list then -- false if its Redis consumer group does not exist
    finish_pending(group, first, last)
  end
  forget_failures(group, list_range(first, last))
  call('ZREMRANGEBYSCORE', group.dead, first, last)
end

local count = 0
for i = FIRST_RANGE, first_group_name - 1, 2 do
  local first, last = tonumber(ARGV[i]), tonumber(ARGV[i + 1])
  count = count + erase_range(first, last)
  for _, group in ipairs(groups) do
    forget_events(group, first, last)
  end
end
return {count}
