-- Stops the trims that are under way; see fenceTrims in trim.go.
-- KEYS: the metadata of each partition
-- Returns for each partition 1, or 0 if it does not exist.
local exists = {}
for i, meta in ipairs(KEYS) do
  begin_writes(meta) -- a shorter retention is the way out if the server is out of memory
  exists[i] = call('HEXISTS', meta, 'high')
  if exists[i] == 1 then
    call('HINCRBY', meta, 'fence', 1)
  end
end
return exists
