-- A small key-value store with compare-and-swap, for store.LimitKeeper. Its records belong to a group or to none,
-- and say, for example, how much of a rate limit all processes have used. Go code gives them their meaning (limits.go is
-- the caller), and this script never looks into a value.
--
-- KEYS: records   a hash from the ID of a record to its text, "<version> <expiry> <value>"
--       expiries  a sorted set of the IDs, by their expiry in µs
--       state     the group's hash in its first partition; only read, to check that the group exists. Records of no group have none
-- ARGV: ID of the group, the time of a test's clock or '', the action, and its arguments:
--   read    IDs
--   latest  how many records to return, of those that expire last
--   swap    for each record its ID, the version that it replaces, its expiry, and its text for the hash. A record that does not exist is always stored
--   remove  how many expired records to remove at most
-- Returns the time in ms, and a list. That has the ID and the text of each record, or 1 (stored) or 0 (conflict) for each swap, or how many it has removed.
--
-- The hash and the sorted set must always have the same IDs.
local records, expiries, state = unpack(KEYS)
local now, action = current_time(ARGV[2]), ARGV[3]
local FIRST = 4 -- the first argument of the action

if state then
  local position, group_id = unpack(call('HMGET', state, 'position', 'id'))
  if not position then -- every group has this field
    return missing_key('LOSTGROUP', state)
  end
  if group_id and group_id ~= ARGV[1] then -- the group was deleted and created again. Older versions store no ID
    return other_id(group_id, state)
  end
end

local function read_records(ids)
  local out = {}
  for id, text in pairs(load_fields(records, ids)) do
    out[#out + 1] = id
    out[#out + 1] = text
  end
  return out
end

local function swap_records()
  local out = {}
  for i = FIRST, #ARGV, 4 do
    local id, expected_version, expiry, text = unpack(ARGV, i, i + 3)
    local old_text = call('HGET', records, id)
    local is_stored = not old_text or string.match(old_text, '^%d+') == expected_version
    if is_stored then
      call('HSET', records, id, text)
      call('ZADD', expiries, expiry, id)
    end
    out[#out + 1] = is_stored and 1 or 0
  end
  return out
end

local function remove_records()
  local ids = call('ZRANGEBYSCORE', expiries, '-inf', format_integer(now * 1000), 'LIMIT', 0, ARGV[FIRST])
  for_each_page(ids, function(page)
    call('HDEL', records, unpack(page))
    call('ZREM', expiries, unpack(page))
  end)
  return {#ids}
end

if action == 'swap' then
  return {now, swap_records()}
elseif action == 'remove' then
  return {now, remove_records()}
elseif action == 'latest' then
  return {now, read_records(call('ZREVRANGE', expiries, 0, ARGV[FIRST] - 1))}
end
local ids = {}
for i = FIRST, #ARGV do
  ids[#ids + 1] = ARGV[i]
end
return {now, read_records(ids)}
