-- Finds out which groups have finished all events. It changes nothing.
-- KEYS: metadata, log and group, for each partition of each group
-- ARGV: time in tests; and for each partition of each group, the name and the ID of the group
-- Returns for each partition of each group 1 if it has an unfinished event or lacks a key, and otherwise 0.
local busy = {}
call('HDEL', KEYS[1], '') -- no such field exists, but this fails on a former master, where all groups would stay quiet

for i = 1, #KEYS / 3 do
  local meta, log, state = unpack(KEYS, 3 * i - 2, 3 * i)
  local saved = call('HMGET', state, 'position', 'id')
  local is_same = not saved[2] or saved[2] == ARGV[2 * i + 1]
  local is_at_end = tonumber(saved[1] or -1) >= tonumber(call('HGET', meta, 'high') or NEVER)
  busy[i] = is_same and is_at_end and redis.pcall('XPENDING', log, ARGV[2 * i])[1] == 0 and 0 or 1
end
return busy
