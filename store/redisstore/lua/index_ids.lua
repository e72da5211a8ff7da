-- Performs one step of completing a partition's ID index (id_index.lua).
-- KEYS: metadata, log, ID index
-- ARGV: none
-- Returns 1 if the index is complete, or else AGAIN.
-- Includes: id_index.lua

local meta, log, id_index = unpack(KEYS)
if call('EXISTS', meta) == 0 then
  return missing_key('LOSTMETA', meta)
end
return index_next_ids(meta, log, id_index) and 1 or AGAIN
