-- Removes the oldest events of a partition, for retention. One call removes at most PAGE, so that it does not block the server, and trim.go repeats it.
-- KEYS: metadata, log, erased events, IDs of erased events, index by key, and the keys of each group (group_keys.lua)
-- ARGV: the last sequence to remove; 1 if the request has conditions (store.TrimRequest); the metadata's field "fence"
--       as the caller has read it; the groups whose cursors do not count, one on each line;
--       and the names of all groups
-- Returns how many events it has removed, and the first sequence of the partition. If the caller has left out groups, it changes nothing and returns
-- their names; see all_groups.lua.
--
-- Redis cannot deliver an event that is not in its stream. So if an event is a dead letter, or pending, its entry is
-- kept. For example, if event 7 waits for a retry, a trim through 10 sets the metadata's field "first" to 11, but keeps
-- the entry of 7. Entries before "first" no longer count as events of the partition. The field "kept" exists while
-- there are any. Its value is a sequence: the last call of each trim checks PAGE kept entries after it, and deletes
-- those that no group needs any more.
--
-- A change must never delete an entry that a group needs: a fetch would count the event as lost. The group "retention" of package storetest checks that.
-- Includes: entries.lua, key_index.lua, all_groups.lua

local meta, log, erased, erased_ids, by_key = unpack(KEYS, 1, 5)
local FIRST_GROUP_KEY, FIRST_GROUP_NAME = 6, 5
local wanted, has_conditions, known_fence = tonumber(ARGV[1]), ARGV[2] == '1', ARGV[3]
local is_ignored = {}
for name in string.gmatch(ARGV[4], '[^\n]+') do
  is_ignored[name] = true
end

local high, stored_first, stored_kept = unpack(call('HMGET', meta, 'high', 'first', 'kept')) -- high is the partition's last sequence
if not high then
  return missing_key('LOSTMETA', meta)
end
local groups, left_out = read_groups(log, FIRST_GROUP_KEY, FIRST_GROUP_NAME)
if #left_out > 0 then
  return left_out
end
local had_kept = stored_kept ~= false

-- find_allowed returns the last sequence that the present settings and cursors allow to remove.
local function find_allowed()
  -- "fence" counts changes of the stream's settings (fence_trims.lua). After one, the caller's plan is out of date.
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

-- make_replayed_pending protects the events of a range that wait for a replay: those after the group's position (where it reads on), up to its cursor
-- (the highest sequence that it has had). A fetch does not read new events before "first". So this makes them pending, and their entries are kept.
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
  -- No retry is due before "waits". "floor" is the committed offset, from which a destroyed Redis consumer group continues.
  call('HSET', group.state, 'position', new_position, 'waits', AT_ONCE, 'floor', find_frontier(log, group.name, new_position))
  call('UNLINK', group.batches) -- the leases that settle.lua acknowledges without a check
end

-- find_needed returns the set of the sequences in a range that a group needs. The log has at most PAGE entries in the range.
local function find_needed(first, last)
  local is_needed = {}
  for _, group in ipairs(groups) do
    for _, letter in ipairs(call('ZRANGEBYSCORE', group.dead, first, last)) do
      is_needed[tonumber(string.match(letter, '^%d+'))] = true -- a dead letter begins with its sequence
    end
    if group.has_pending_list then -- false if its Redis consumer group does not exist
      for _, sequence in ipairs(list_pending(group, first, last, last - first + 1)) do
        is_needed[sequence] = true
      end
    end
  end
  return is_needed
end

-- remove_events removes the first events of the partition, and returns whether the log has kept entries afterwards.
local function remove_events(first, last)
  for _, group in ipairs(groups) do
    if group.has_pending_list then
      make_replayed_pending(group, first, last) -- before find_needed, which must see them
    end
  end
  local is_needed = find_needed(first, last)
  local has_kept = had_kept or next(is_needed) ~= nil
  if call('EXISTS', by_key) == 1 then
    unindex_entries(by_key, call('XRANGE', log, first, last))
  end
  if has_kept then -- XTRIM is faster, but removes all older entries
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

-- remove_tombstones removes what erase.lua has left of the events up to a sequence.
local function remove_tombstones(last)
  if call('EXISTS', erased) == 0 then
    return
  end
  for _, event in ipairs(call('ZRANGEBYSCORE', erased, '-inf', last)) do
    call('HDEL', erased_ids, id_of(event))
  end
  call('ZREMRANGEBYSCORE', erased, '-inf', last)
end

-- remove_unneeded checks up to PAGE kept entries after a sequence, and advances the field "kept". last is the end of the trimmed part of the log.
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
    call('HSET', meta, 'kept', 0) -- the next trim begins again with the first kept entry
  else
    call('HDEL', meta, 'kept')
  end
end

local through = has_conditions and find_allowed() or wanted
local first = tonumber(stored_first or 1)
local last = max(first - 1, min(through, tonumber(high), first + PAGE - 1)) -- first - 1 if there is nothing to remove
local has_kept = had_kept
if first <= last then
  has_kept = remove_events(first, last)
  remove_tombstones(last)
end
local is_last_call = last >= through
if has_kept and is_last_call then
  remove_unneeded(tonumber(stored_kept or 0), last)
end
return {last - first + 1, last + 1}
