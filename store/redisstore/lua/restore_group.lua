-- Creates the Redis consumer group of a partition again after somebody has destroyed it. It starts at the last frontier that
-- Rheo has saved: the group had finished all events up to there.
-- KEYS: metadata, log, group, reasons, dead letters, untouched batches, strikes, keys, parked, lanes, turns
-- ARGV: group
-- Returns 1 and the sequence after which the group starts, or 0 if the group exists.
local meta, log, state, reasons, dead = unpack(KEYS)
local group = ARGV[1]
local ends = call('HMGET', meta, 'high', 'first')
if not ends[1] then
  return missing_key('LOSTMETA', meta)
end
local high, oldest = tonumber(ends[1]), tonumber(ends[2] or 1)
local position = call('HGET', state, 'floor')
if not position then
  return missing_key('LOSTGROUP', state)
end
if call('EXISTS', log) == 0 then
  if high > 0 then
    return missing_key('LOSTLOG', log)
  end
else
  for _, g in ipairs(call('XINFO', 'GROUPS', log)) do
    if g[2] == group then
      return {0, 0}
    end
  end
end
call('XGROUP', 'CREATE', log, group, position, 'MKSTREAM')
set_position(log, group, position)
call('HSET', state, 'position', position, 'waits', NEVER, 'lapses', NEVER, 'suspects', NEVER)
-- Dead letters after the position are delivered again, unless the partition no longer has their events.
call('ZREMRANGEBYSCORE', dead, max(position + 1, oldest), '+inf')
call('UNLINK', reasons, unpack(KEYS, 6))
return {1, tonumber(position)}
