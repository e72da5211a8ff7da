-- Saves a partition's time marks (read_marks.lua), and removes the marks of trimmed blocks. Marks are only a cache: a
-- missing mark is simply measured again, but a wrong one hides events from searches.
-- KEYS: metadata, time marks
-- ARGV: for each mark, its score (the block's last sequence) and its member
local meta, marks = KEYS[1], KEYS[2]
local first, high = unpack(call('HMGET', meta, 'first', 'high'))
for i = 1, #ARGV, 2 do
  local block_end, member = ARGV[i], ARGV[i + 1]
  -- Skip the mark if the partition was deleted or lost events after the block was measured.
  if tonumber(block_end) <= tonumber(high or 0) then
    call('ZADD', marks, block_end, member)
  end
end
call('ZREMRANGEBYSCORE', marks, '-inf', '(' .. (first or 1))
return 1
