-- Creates a partition if it does not exist. If the partition has lost its metadata but not its log, the new metadata continues
-- where the log ends.
-- KEYS: metadata, log, index by key
-- ARGV: time in tests; 1 if the stream has IndexKeys; the ID of the stream
local meta, log, by_key = unpack(KEYS)
if ARGV[2] == '1' and call('XLEN', log) == 0 then
  call('ZADD', by_key, 0, '') -- see key_index.lua
end
if call('EXISTS', meta) == 1 then
  call('HSET', meta, 'id', ARGV[3])
  return 0
end
local high, latest, top, oldest = 0, nil, '', 1
local last = call('XREVRANGE', log, '+', '-', 'COUNT', 1)[1]
while last and not fields_of(last) do -- somebody else has added it
  last = call('XREVRANGE', log, '(' .. last[1], '-', 'COUNT', 1)[1]
end
if last then
  high = sequence_of(last[1])
  latest, top = select(2, timestamps_of(last)), select(2, ids_of(last))
  oldest = sequence_of(call('XRANGE', log, '-', '+', 'COUNT', 1)[1][1])
end
call('HSET', meta, 'high', high, 'top', top, 'stray', top, 'generation', 0, 'id', ARGV[3], 'since', (current_time(ARGV[1])))
if oldest > 1 then
  call('HSET', meta, 'first', oldest)
end
if latest then
  call('HSET', meta, 'latest', latest)
end
return 1
