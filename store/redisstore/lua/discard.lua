-- Removes a group's dead letters in one partition. The events stay in the log and count as finished.
-- KEYS: dead letters (a sorted set scored by sequence), the group's hash
-- ARGV: the first and last sequence of each range, in ascending order
-- Returns the number removed, and the bounds of what is left for another call (repairRanges in repair.go). Everything
-- after the last range is left, because the caller passes only some of its ranges at a time.
local dead, state = unpack(KEYS)
if call('HEXISTS', state, 'position') == 0 then
  return missing_key('LOSTGROUP', state)
end
local count = 0
for i = 1, #ARGV, 2 do
  count = count + call('ZREMRANGEBYSCORE', dead, ARGV[i], ARGV[i + 1])
end
local last_done = ARGV[#ARGV]
return {count, last_done + 1, NEVER}
