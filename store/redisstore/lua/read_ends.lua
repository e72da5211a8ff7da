-- Finds out where partitions begin and end. It changes nothing.
-- KEYS: the metadata of each partition
-- Returns three fields of each; prelude.lua explains them.
local ends = {}
for i, meta in ipairs(KEYS) do
  ends[i] = call('HMGET', meta, 'first', 'high', 'kept')
end
return ends
