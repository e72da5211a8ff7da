-- Records in the field "seen" that a process is running these groups' consumers. describe_group.lua derives a group's
-- idle time from the field, and findAbandoned in trim.go uses it to decide whether retention waits for the group.
-- KEYS: each group's hash in the first partition
-- ARGV: test clock
-- Returns 1 for each group that exists, and 0 for the others.
local now = current_time(ARGV[1])
local exists = {}
for i, state in ipairs(KEYS) do
  exists[i] = call('HEXISTS', state, 'position') -- without this check, HSET would recreate a deleted group's hash
  if exists[i] == 1 then
    call('HSET', state, 'seen', now)
  end
end
return exists
