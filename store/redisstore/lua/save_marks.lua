-- Saves time marks of a partition, and removes those whose events were trimmed.
-- KEYS: metadata, time marks
-- ARGV: the last sequence and the member of each mark; read_marks.lua explains them
local meta, marks = KEYS[1], KEYS[2]
local ends = call('HMGET', meta, 'first', 'high')
for i = 1, #ARGV, 2 do
  if tonumber(ARGV[i]) <= tonumber(ends[2] or 0) then
    call('ZADD', marks, ARGV[i], ARGV[i + 1])
  end
end
call('ZREMRANGEBYSCORE', marks, '-inf', '(' .. (ends[1] or 1))
return 1
