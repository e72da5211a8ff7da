-- Pauses a group in one partition, or ends its pause. It only stores the pause: fetch.lua, may_fetch.lua and find_due.lua read "paused_until", and find no
-- events before that time. describe_group.lua reports both fields.
-- Leases that exist stay valid. Processes of the last release read the same fields, so their format must not change.
-- KEYS: the group's hash
-- ARGV: reason, or '' to end the pause; end of the pause in µs
local state = KEYS[1]
local reason, until_micros = unpack(ARGV)
if call('HEXISTS', state, 'position') == 0 then -- every group has this field
  return missing_key('LOSTGROUP', state)
end
call('HDEL', state, 'paused', 'paused_until') -- first, because a server that is out of memory refuses a script that begins with HSET
if reason ~= '' then
  call('HSET', state, 'paused', reason, 'paused_until', until_micros)
end
return 1
