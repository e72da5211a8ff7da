-- Determines the sequence after which a group starts reading, for create_group.lua and seek_group.lua. That position
-- must not be in the trimmed part of the log, or the group would count the trimmed events as missed.

-- start_of returns the wanted position as a string, or the position just before the partition's first event if that is
-- later. It returns false if the partition has no metadata.
local function start_of(meta, wanted)
  local high, first = unpack(call('HMGET', meta, 'high', 'first'))
  return high and format_integer(max(tonumber(wanted), tonumber(first or 1) - 1))
end
