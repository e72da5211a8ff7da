-- Notes that a process runs consumers of some groups now.
-- KEYS: the groups
-- ARGV: time in tests
-- Returns for each group 1, or 0 if it does not exist.
local now, exists = current_time(ARGV[1]), {}
for i, state in ipairs(KEYS) do
  exists[i] = call('HEXISTS', state, 'position')
  if exists[i] == 1 then
    call('HSET', state, 'seen', now)
  end
end
return exists
