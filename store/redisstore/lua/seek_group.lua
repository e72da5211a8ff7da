-- Moves a group to a position in one partition, and forgets all leases and attempts.
-- KEYS: metadata, log, group, reasons, dead letters, untouched batches, strikes, keys, parked, lanes, turns
-- ARGV: group, position, maximum of attempts, order, time in tests,
--       1 to create the group if it does not exist
local meta, log, state, reasons, dead = unpack(KEYS)
local group, position = ARGV[1], start_of(meta, ARGV[2])
if not position then
  return missing_key('LOSTMETA', meta)
end
local config = call('HMGET', state, 'attempts', 'ordered') -- it may be newer than the arguments
if not config[1] and ARGV[6] ~= '1' then
  return missing_key('LOSTGROUP', state)
end
if call('EXISTS', log) == 1 then
  call('XGROUP', 'DESTROY', log, group)
elseif tonumber(call('HGET', meta, 'high')) > 0 then
  return missing_key('LOSTLOG', log)
end
call('XGROUP', 'CREATE', log, group, position, 'MKSTREAM')
set_position(log, group, position)
call('HSET', state, 'position', position, 'cursor', position, 'floor', position,
  'waits', NEVER, 'lapses', NEVER, 'suspects', NEVER, 'sweep', 0, 'attempts', config[1] or ARGV[3],
  'ordered', config[2] or ARGV[4],
  'missed', 0)
call('HSETNX', state, 'seen', (current_time(ARGV[5])))
call('ZREMRANGEBYSCORE', dead, '(' .. position, '+inf')
call('UNLINK', reasons, unpack(KEYS, 6))
return 1
