-- A small key-value store with compare-and-swap, which implements store.LimitKeeper (limits.go). A record may belong to
-- a group, and says for example how much of a rate limit all processes have used. Values are opaque to this script.
--
-- KEYS:
--   records   a hash of record ID → "<version> <expiry> <value>"
--   expiries  a sorted set of the same IDs, scored by expiry in µs; it must always match the hash
--   state     the group's hash in the first partition, to check that the group exists; omitted if there is no group
-- ARGV: group ID, test clock or '', the action, and the action's arguments:
--   read    IDs
--   latest  the number of records to return, choosing those that expire last
--   swap    each record's ID, expected version, expiry and hash value; a new record is stored unconditionally
--   remove  the maximum number of expired records to remove
-- Returns the time in ms and a list. For read and latest, the list has each record's ID and hash value. For swap, it
-- has 1 (stored) or 0 (conflict) per record, and for remove, the number removed.
local records, expiries, state = unpack(KEYS)
local now, action = current_time(ARGV[2]), ARGV[3]
local FIRST = 4 -- the index of the action's first argument

if state then
  local position, group_id = unpack(call('HMGET', state, 'position', 'id'))
  if not position then
    return missing_key('LOSTGROUP', state)
  end
  if group_id and group_id ~= ARGV[1] then -- the group was deleted and recreated; older releases stored no ID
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
