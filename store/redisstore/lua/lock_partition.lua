-- Takes or releases the lock that keeps a group's fetches out of one partition (store.PartitionLocker). fetch.lua obeys
-- it, and replay.lua checks its token.
-- KEYS: the group's hash
-- ARGV: test clock or ''; the token; the duration in µs, or 0 to release the lock
-- Returns two flags: whether the call has taken the lock, and whether the token was its last holder.
-- Includes: group_state.lua
local state = KEYS[1]
local token, duration = ARGV[2], tonumber(ARGV[3])
local position, holder, locked_until = unpack(call('HMGET', state, 'position', 'lock_token', 'locked_until'))
if not position then
  return missing_key('LOSTGROUP', state)
end
begin_writes(state)
local now = current_time(ARGV[1])
local is_own = holder == token
if duration == 0 then
  if is_own then
    call('HDEL', state, 'locked_until')
  end
  return {0, 0}
end
if not is_own and is_paused(locked_until, now) then
  return {0, 0}
end
call('HSET', state, 'lock_token', token, 'locked_until', format_integer(now * 1000 + duration))
return {1, is_own and 1 or 0}
