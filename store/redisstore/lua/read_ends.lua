-- Finds out where partitions begin and end. It is a script so that one command serves many partitions. It changes nothing.
-- KEYS: the metadata of each partition
-- Returns four fields of each, as readMeta in partitions.go does without a script. A missing field is nil:
--   first  the first sequence; missing while that is 1
--   high   the last sequence; missing only if the metadata is
--   kept   exists if the log has older entries that a group still needs (trim.lua)
--   fence  changes with the settings of the stream (fence_trims.lua)
local ends = {}
for i, meta in ipairs(KEYS) do
  ends[i] = call('HMGET', meta, 'first', 'high', 'kept', 'fence')
end
return ends
