-- Pauses or resumes a group in one partition. The script only stores the pause, and existing leases stay valid.
-- fetch.lua, may_fetch.lua and find_due.lua enforce it by finding no events before "paused_until".
-- KEYS: the group's hash
-- ARGV: the reason, or '' to resume; the end of the pause in µs
local state = KEYS[1]
local reason, until_micros = unpack(ARGV)
if call('HEXISTS', state, 'position') == 0 then
  return missing_key('LOSTGROUP', state)
end
call('HDEL', state, 'paused', 'paused_until') -- first, because an out-of-memory server refuses HSET as the first write
if reason ~= '' then
  call('HSET', state, 'paused', reason, 'paused_until', until_micros)
end
return 1
