-- Saves or reads the heartbeats with which processes report that they are alive (store.HeartbeatKeeper). Heartbeats are
-- stamped with the server's time, so the processes' clocks don't matter. Each save also removes expired heartbeats.
-- KEYS: a hash of ID → "<save time in ms> <value>"; heartbeats.go parses this stored format
-- ARGV: test clock; to save, also the ID, the value and the retention in ms
-- Returns the time in ms and, for a read, the hash's values.
local records, now = KEYS[1], current_time(ARGV[1])
local id, value, retention = ARGV[2], ARGV[3], tonumber(ARGV[4])
if not id then
  return {now, call('HVALS', records)}
end

local fields = call('HGETALL', records)
for i = 1, #fields, 2 do
  local other, text = fields[i], fields[i + 1]
  local saved_at = tonumber(string.match(text, '^%d+')) or 0
  if now - saved_at >= retention then
    call('HDEL', records, other)
  end
end
call('HSET', records, id, format_integer(now) .. ' ' .. value)
return {now, {}}
