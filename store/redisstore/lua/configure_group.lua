-- Changes a group's configuration in one partition. group_state.lua lists the stored fields.
-- KEYS: the group's hash, log, last_leased (key digest → recently leased sequences; see fetch_keys_stored.lua)
-- ARGV: max attempts, ordering, filter digest, group, store.Limits as JSON, 1 to change the filter, 1 to change the
--       ordering
-- Ordering: 0 (none), 1 (whole partition), 'key' (per key) or 'max <n>' (none, but at most n in flight per key)
--
-- Most of the script applies a new ordering to events that are already pending. For example, if event 5 is leased when
-- the ordering becomes 'key', event 6 with the same key must wait. Fetches learn that from last_leased, so the script
-- rebuilds this hash (see TestOrderingChangesBeforeParking and the tests after it). Whole-partition ordering doesn't
-- need the hash, because a fetch leases nothing while any lease is valid, and then takes pending events by sequence.
-- Parked events need no work here either, because fetches rebuild the lanes themselves.
-- Includes: group_state.lua, pending_rows.lua, key_digest.lua

local state, log, last_leased = unpack(KEYS)
local attempts, order, filter_digest, group, limits, changes_filter, changes_order = unpack(ARGV)
local position, old_order, lapses, old_attempts, old_digest = unpack(
  call('HMGET', state, 'position', 'ordered', 'lapses', 'attempts', 'filter'))
if not position then
  return missing_key('LOSTGROUP', state)
end
-- Older releases changed the filter without updating its digest. They also omitted the "+" before the attempts.
local is_digest_current = old_digest and string.sub(old_attempts, 1, 1) == '+'
if changes_filter ~= '1' and is_digest_current then
  filter_digest = old_digest
end
if changes_order ~= '1' then
  order = old_order
end

-- request_parking makes the next fetches index ("park") the waiting events by key, a page at a time (lanes.lua).
local function request_parking()
  local next_expiry = parse_lapses(lapses)
  call('HSET', state, 'waits', AT_ONCE, 'lapses', format_lapses(next_expiry, true))
end

-- list_unparked returns the pending rows that aren't parked. If more than PAGE events are waiting for a retry, it omits
-- them and requests parking instead. Per-key ordering still holds in the meantime, because fetches lease nothing until
-- all those events are parked (begin_parking in fetch_parking.lua).
local function list_unparked()
  local rows = {}
  local owners = redis.pcall('XPENDING', log, group)[4] or {} -- pcall, because the Redis group may have been destroyed
  for _, pair in ipairs(owners) do
    local owner, count = unpack(pair)
    if owner == WAITING and tonumber(count) > PAGE then
      request_parking()
    elseif owner ~= PARKED then
      for _, row in ipairs(call('XPENDING', log, group, '-', '+', count, owner)) do
        rows[#rows + 1] = row
      end
    end
  end
  return rows
end

-- release_behind makes the events that were waiting for their key due, so that a fetch reconsiders them under the new
-- ordering.
local function release_behind(rows)
  local behind = new_event_list()
  for _, row in ipairs(rows) do
    if is_behind(row[OWNER]) then
      add_event(behind, sequence_of(row[ID]), row[FAILURES])
    end
  end
  if #behind.sequences > 0 then
    set_waiting(log, group, WAITING, behind, AT_ONCE)
    call('HSET', state, 'waits', AT_ONCE, 'behind', 0) -- no event is waiting for its key any more
  end
end

-- rebuild_last_leased records each key's pending sequences in ascending order. The hash may be missing or stale,
-- because fetches only maintain it under per-key ordering or a per-key cap.
local function rebuild_last_leased(rows)
  local sequences, by_key = sequences_of(rows), {}
  table.sort(sequences)
  for _, sequence in ipairs(sequences) do
    local entry = call('XRANGE', log, sequence, format_integer(sequence) .. '-0')[1]
    local key = entry and key_of(event_of(entry))
    if key then
      by_key[key] = by_key[key] or {}
      table.insert(by_key[key], format_integer(sequence))
    end
  end
  call('UNLINK', last_leased)
  for key, list in pairs(by_key) do
    call('HSET', last_leased, key, table.concat(list, ' '))
  end
end

call('HSET', state, 'attempts', attempts, 'ordered', order, 'filter', filter_digest, 'limits', limits)
call('HINCRBY', state, 'fence', 1) -- fetches in progress must reapply the filter (fetch_selected.lua)
if order ~= old_order then
  local rows = list_unparked()
  release_behind(rows)
  local is_per_key = order ~= '0' and order ~= '1'
  if is_per_key then
    rebuild_last_leased(rows)
  else
    call('UNLINK', last_leased)
  end
end
return 1
