-- Reads where partitions start and end. It does the same as readMeta in partitions.go, but as a script it serves many
-- partitions with one command. Read-only.
-- KEYS: each partition's metadata
-- Returns the fields first, high, kept, fence and indexed of each partition (see prelude.lua), with nil for a missing
-- field. high is missing only if the whole hash is.
local ends = {}
for i, meta in ipairs(KEYS) do
  ends[i] = call('HMGET', meta, 'first', 'high', 'kept', 'fence', 'indexed')
end
return ends
