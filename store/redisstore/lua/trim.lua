-- Removes a partition's oldest events, for retention. To avoid blocking the server, each call removes at most PAGE
-- events, and trim.go repeats it.
-- KEYS: metadata, log, tombstones, erased IDs, key index, ID index, late batches, each group's keys (group_keys.lua)
-- ARGV: the last sequence to remove; 1 if the store.TrimRequest has conditions; the metadata's "fence" as the caller
--       read it; the groups whose cursors to ignore, one per line; the names of all groups
-- Returns the number of events removed and the partition's first sequence, or the names of any groups that the caller
-- left out (all_groups.lua).
--
-- Redis can only deliver entries that are in the stream, so the entries of pending events and dead letters are
-- retained. For example, if event 7 is waiting for a retry, a trim through 10 sets the metadata's "first" to 11 but
-- leaves entry 7 in place. Entries before "first" no longer count as part of the partition. While there are any, the
-- field "kept" holds a sequence. The last call of each trim rechecks the next PAGE retained entries after that
-- sequence, and deletes those that no group needs any more.
--
-- Never delete an entry that a group needs, because a fetch would count the event as lost. storetest's "retention"
-- tests check this.
-- Includes: entries.lua, key_index.lua, id_index.lua, find_ids.lua, all_groups.lua

local meta, log, erased, erased_ids, by_key, id_index, late = unpack(KEYS, 1, 7)
local FIRST_GROUP_KEY, FIRST_GROUP_NAME = 8, 5
local wanted, has_conditions, known_fence = tonumber(ARGV[1]), ARGV[2] == '1', ARGV[3]
local is_ignored = {}
for name in string.gmatch(ARGV[4], '[^\n]+') do
  is_ignored[name] = true
end

local high, stored_first, stored_kept = unpack(call('HMGET', meta, 'high', 'first', 'kept'))
if not high then
  return missing_key('LOSTMETA', meta)
end
local groups, left_out = read_groups(log, FIRST_GROUP_KEY, FIRST_GROUP_NAME)
if #left_out > 0 then
  return left_out
end
local had_kept = stored_kept ~= false

-- find_allowed returns the last sequence that the current settings and cursors allow this trim to remove.
local function find_allowed()
  -- If the stream's settings have changed (fence_trims.lua), the caller's plan is out of date.
  if (call('HGET', meta, 'fence') or '0') ~= known_fence then
    return 0
  end
  local allowed = wanted
  for _, group in ipairs(groups) do
    local cursor = call('HGET', group.state, 'cursor')
    if cursor and not is_ignored[group.name] then
      allowed = min(allowed, tonumber(cursor))
    end
  end
  return allowed
end

-- make_replayed_pending protects the events in a range that are waiting to be replayed, which lie between the group's
-- position and its cursor. A fetch doesn't read new events from the trimmed part of the log, so they have to become
-- pending, which also retains their entries.
local function make_replayed_pending(group, first, last)
  local position, cursor = unpack(call('HMGET', group.state, 'position', 'cursor'))
  if not position or not cursor then
    return
  end
  local sequences = list_range(max(first, position + 1), min(last, tonumber(cursor)))
  if #sequences == 0 then
    return
  end
  local new_position = sequences[#sequences]
  reopen_events(group, sequences)
  set_position(log, group.name, new_position)
  -- Make the next fetch scan for these events ("waits"), and update the committed offset ("floor").
  call('HSET', group.state, 'position', new_position, 'waits', AT_ONCE, 'floor', find_frontier(log, group.name, new_position))
  call('UNLINK', group.batches) -- make settle.lua check each lease again
end

-- find_needed returns the set of sequences in a range that some group still needs. The range must contain at most PAGE
-- log entries.
local function find_needed(first, last)
  local is_needed = {}
  for _, group in ipairs(groups) do
    for _, letter in ipairs(call('ZRANGEBYSCORE', group.dead, first, last)) do
      is_needed[tonumber(string.match(letter, '^%d+'))] = true -- a dead letter starts with its sequence
    end
    if group.has_pending_list then
      for _, sequence in ipairs(list_pending(group, first, last, last - first + 1)) do
        is_needed[sequence] = true
      end
    end
  end
  return is_needed
end

-- unindex_events removes the events from first to last from the key index and the ID index. It returns the sequence up
-- to which it has done so, which is lower than last if the events are large.
local function unindex_events(first, last)
  local has_key_index = call('EXISTS', by_key) == 1
  if not has_key_index and call('EXISTS', id_index) == 0 then
    return last
  end
  local entries, read_until = read_entries(log, first, last)
  if has_key_index then
    unindex_entries(by_key, entries)
  end
  local ids = {}
  for _, entry in ipairs(entries) do
    ids[#ids + 1] = id_of(fields_of(entry) or '') -- nil for another program's entry
  end
  unindex_ids(id_index, ids, read_until)
  return read_until
end

-- remove_late_batches removes the late batches that end at or before last. It checks only the PAGE batches with the
-- lowest IDs, which are usually the oldest. Any that it misses come into view as later trims remove those before them.
local function remove_late_batches(last)
  local trimmed = {}
  for _, member in ipairs(call('ZRANGE', late, 0, PAGE - 1)) do
    local _, first, count = decode_late_batch(member)
    if first + count - 1 <= last then
      trimmed[#trimmed + 1] = member
    end
  end
  call_in_pages('ZREM', late, trimmed)
end

-- remove_events trims the events from first to last, and returns whether the log has any retained entries afterwards.
local function remove_events(first, last)
  for _, group in ipairs(groups) do
    if group.has_pending_list then
      make_replayed_pending(group, first, last) -- must precede find_needed, which has to see these events
    end
  end
  local is_needed = find_needed(first, last)
  local has_kept = had_kept or next(is_needed) ~= nil
  if has_kept then -- XTRIM would be faster, but would also remove the retained entries
    local unneeded = {}
    for sequence = first, last do
      if not is_needed[sequence] then
        unneeded[#unneeded + 1] = sequence
      end
    end
    call_in_pages('XDEL', log, unneeded)
  else
    call('XTRIM', log, 'MINID', last + 1)
  end
  if has_kept and not had_kept then
    call('HSET', meta, 'kept', 0)
  end
  call('HSET', meta, 'first', last + 1)
  return has_kept
end

-- remove_tombstones removes what erase.lua left of the events up to last.
local function remove_tombstones(last)
  if call('EXISTS', erased) == 0 then
    return
  end
  local ids = {}
  for i, event in ipairs(call('ZRANGEBYSCORE', erased, '-inf', last)) do
    ids[i] = id_of(event)
  end
  call_in_pages('HDEL', erased_ids, ids)
  unindex_ids(id_index, ids, last)
  call('ZREMRANGEBYSCORE', erased, '-inf', last)
end

-- remove_unneeded rechecks up to PAGE retained entries after a sequence, deletes those that no group needs, and
-- advances the field "kept". last is the end of the trimmed part of the log.
local function remove_unneeded(after, last)
  local entries = call('XRANGE', log, after + 1, last, 'COUNT', PAGE)
  local sequences = sequences_of(entries)
  local is_needed = #sequences > 0 and find_needed(sequences[1], sequences[#sequences]) or {}
  for i, entry in ipairs(entries) do
    if not is_needed[sequences[i]] then
      call('XDEL', log, entry[ID])
    end
  end
  if #sequences == PAGE then
    call('HSET', meta, 'kept', sequences[PAGE])
  elseif #call('XRANGE', log, '-', last, 'COUNT', 1) > 0 then
    call('HSET', meta, 'kept', 0) -- the next trim starts over at the first retained entry
  else
    call('HDEL', meta, 'kept')
  end
end

local through = has_conditions and find_allowed() or wanted
local first = tonumber(stored_first or 1)
local last = max(first - 1, min(through, tonumber(high), first + PAGE - 1)) -- first - 1 if there is nothing to remove
local has_kept = had_kept
if first <= last then
  last = unindex_events(first, last)
  has_kept = remove_events(first, last)
  remove_tombstones(last)
  remove_late_batches(last)
end
local is_last_call = last >= through
if has_kept and is_last_call then
  remove_unneeded(tonumber(stored_kept or 0), last)
end
return {last - first + 1, last + 1}
