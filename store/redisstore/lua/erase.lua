-- Erases the key, metadata and payload of events in one partition, for example to remove personal data. It also
-- finishes the events for every group, and removes their dead letters and error messages. The caller (trim.go) limits
-- the number of events.
-- KEYS: metadata, log, tombstones, erased IDs, key index, ID index, late batches, each group's keys (group_keys.lua)
-- ARGV: the number of ranges, the first and last sequence of each range, the names of all groups
-- Returns the number of events that still had content, or the names of any groups that the caller left out
-- (all_groups.lua).
--
-- Stream entries are immutable, so the script deletes each entry and stores a tombstone with the timestamp, ID and type
-- in the sorted set "erased". Tombstones have the same format as events, and fetches count them to tell erased events
-- from lost ones. The hash erased_ids lets an append still detect the ID as a duplicate. Entries that were already
-- trimmed, and only retained for a group, get no tombstone.
--
-- If you store anything new about an event, remove it here too.
-- Includes: entries.lua, key_index.lua, all_groups.lua, lanes.lua

local meta, log, erased, erased_ids, by_key = unpack(KEYS, 1, 5)
local FIRST_GROUP_KEY, FIRST_RANGE = 8, 2
local first_group_name = FIRST_RANGE + 2 * tonumber(ARGV[1])

local high, stored_first = unpack(call('HMGET', meta, 'high', 'first'))
if not high then
  return missing_key('LOSTMETA', meta)
end
local oldest = tonumber(stored_first or 1)
local groups, left_out = read_groups(log, FIRST_GROUP_KEY, first_group_name)
if #left_out > 0 then
  return left_out
end

-- tombstone_of returns an entry's tombstone and event ID, or nil if the entry isn't in Rheo's format.
local function tombstone_of(entry)
  local timestamp, id, event_type = string.match(fields_of(entry) or '', '^(-?%d+)%z([^%z]*)%z[^%z]*%z([^%z]*)%z')
  if not timestamp then
    return nil
  end
  return table.concat({timestamp, id, '', event_type, '', ''}, '\0'), id
end

-- erase_entries replaces up to PAGE entries with tombstones, and returns how many of them were Rheo's events.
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
    call('XDEL', log, unpack(entry_ids)) -- first, because an out-of-memory server refuses ZADD as the first write
    unindex_entries(by_key, entries)
  end
  if #erased_args > 0 then
    call('ZADD', erased, unpack(erased_args))
    call('HSET', erased_ids, unpack(erased_id_args))
  end
  return #entry_ids
end

-- erase_range returns the number of events that it erased.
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

-- finish_pending removes a range of events from a group's pending list and its index of waiting events.
local function finish_pending(group, first, last)
  local lanes = lanes_of(call('HGET', group.state, 'ranks'), group.lane_keys) -- nil without an index (lanes.lua)
  local sequences = list_pending(group, first, last, PAGE)
  while #sequences > 0 do
    remove_pending(log, group.name, sequences)
    call('UNLINK', group.batches) -- otherwise settle.lua would acknowledge the erased events' leases unchecked
    local has_changed = change_lanes(lanes, sequences)
    if has_changed then -- the next event with the same key may be due now
      request_scan(group)
    end
    sequences = list_pending(group, first, last, PAGE)
  end
end

local function forget_events(group, first, last)
  if group.has_pending_list then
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
