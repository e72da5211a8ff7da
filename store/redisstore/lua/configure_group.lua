-- Changes the configuration of a group in one partition. group_state.lua lists the fields of the group's hash.
-- KEYS: the group's hash, log, and last_leased: a hash from the digest of an event key to its events that may be unfinished (fetch_keys_stored.lua)
-- ARGV: maximum of attempts, order, digest of the filter, group, store.Limits as JSON, 1 if the caller changes the filter,
--       and 1 if it changes the order.
--       The order is 0 (none), 1 (whole partition), 'key' (the events of each key) or 'max <n>' (none, but at most n events of a key are in flight)
--
-- A new order must also apply to the events that are pending, so most of the script is about them. For example, if
-- event 5 is leased when the order becomes 'key', event 6 with the same key must wait. Fetches learn that from
-- last_leased, so the script rebuilds it. TestOrderingChangesBeforeParking and the tests after it check that. The order
-- 1 needs no such hash: a fetch leases nothing while the partition has a valid lease, and then takes the pending events
-- by sequence (take_in_order in fetch_due.lua).
--
-- The owner of a row of the Redis pending list gives the state of its event (pending.lua): a process (leased), WAITING (for a retry), BEHIND .. key (for
-- other events of its key) or PARKED (in the index for large backlogs, which fetches rebuild themselves; see lanes.lua).
-- Includes: group_state.lua, pending_rows.lua, key_digest.lua

local state, log, last_leased = unpack(KEYS)
local attempts, order, filter_digest, group, limits, changes_filter, changes_order = unpack(ARGV)
local position, old_order, lapses, old_attempts, old_digest = unpack(
  call('HMGET', state, 'position', 'ordered', 'lapses', 'attempts', 'filter'))
if not position then -- the group exists in the partition only if this field does
  return missing_key('LOSTGROUP', state)
end
-- A + before the attempts says that the field "filter" is up to date. ARGV has it, but older releases write none.
local is_digest_current = old_digest and string.sub(old_attempts, 1, 1) == '+'
if changes_filter ~= '1' and is_digest_current then
  filter_digest = old_digest
end
if changes_order ~= '1' then
  order = old_order
end

-- request_parking flags the group as having parked events. Fetches then park those that wait, page by page, and read their keys.
-- The flag is a prefix of 'lapses', the time before which no lease expires. 'waits' is the time before which no retry is due.
local function request_parking()
  local next_expiry = parse_lapses(lapses)
  call('HSET', state, 'waits', AT_ONCE, 'lapses', format_lapses(next_expiry, true))
end

-- list_unparked returns the rows that are not parked. If more than PAGE wait for a retry, it leaves those out, and requests parking.
-- With the order 'key', nothing overtakes them meanwhile: fetches lease nothing until all are parked (begin_parking in fetch_parking.lua).
local function list_unparked()
  local rows = {}
  local owners = redis.pcall('XPENDING', log, group)[4] or {} -- if the Redis group was destroyed, nothing is pending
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

-- release_behind makes the events that waited for their key due, so that a fetch decides about them by the new order.
local function release_behind(rows)
  local behind = new_event_list()
  for _, row in ipairs(rows) do
    if is_behind(row[OWNER]) then
      add_event(behind, sequence_of(row[ID]), row[FAILURES])
    end
  end
  if #behind.sequences > 0 then
    set_waiting(log, group, WAITING, behind, AT_ONCE)
    call('HSET', state, 'waits', AT_ONCE, 'behind', 0) -- 0: no event waits for its key
  end
end

-- rebuild_last_leased is needed because fetches have kept the hash only if the old order needed it. A field has the sequences of a key, in order.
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
call('HINCRBY', state, 'fence', 1) -- fetches under way must apply the filter again (fetch_selected.lua)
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
