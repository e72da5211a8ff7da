-- Increments each partition's fencing token, which invalidates trims that are in progress. See fenceTrims in trim.go.
-- KEYS: each partition's metadata
-- Returns 1 for each partition that exists, and 0 for the others.
local exists = {}
for i, meta in ipairs(KEYS) do
  begin_writes(meta) -- must work on an out-of-memory server, where shortening the retention is the remedy
  exists[i] = call('HEXISTS', meta, 'high')
  if exists[i] == 1 then
    call('HINCRBY', meta, 'fence', 1)
  end
end
return exists
