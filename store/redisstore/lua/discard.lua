-- Removes dead letters of a group in one partition, for Repair (repair.go). Their events stay in the log, and count as finished.
-- KEYS: dead letters (a sorted set whose scores are sequences), the group's hash
-- ARGV: the first and last sequence of each range, in order
-- Returns what repairRanges expects: how many it has removed, and the first and last sequence of what is left for another call. That is all
-- after the last range, because the caller passes only some of its ranges at a time.
local dead, state = unpack(KEYS)
if call('HEXISTS', state, 'position') == 0 then -- every group has this field
  return missing_key('LOSTGROUP', state)
end
local count = 0
for i = 1, #ARGV, 2 do
  count = count + call('ZREMRANGEBYSCORE', dead, ARGV[i], ARGV[i + 1])
end
local last_done = ARGV[#ARGV]
return {count, last_done + 1, NEVER}
