-- Notes that a process runs consumers of some groups now, for KeepAlive. describe_group.lua reports from the field "seen" how long a group has been idle.
-- findAbandoned in trim.go reads it, too, so it decides whether retention waits for the group.
-- KEYS: the hash of each group in its first partition
-- ARGV: time in tests
-- Returns for each group 1, or 0 if it does not exist.
local now = current_time(ARGV[1])
local exists = {}
for i, state in ipairs(KEYS) do
  exists[i] = call('HEXISTS', state, 'position') -- every group has this field. Without the check, HSET would bring back the hash of a deleted group
  if exists[i] == 1 then
    call('HSET', state, 'seen', now)
  end
end
return exists
