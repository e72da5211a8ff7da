-- Finds where a group begins, for the scripts that create or move one.

-- start_of returns the position at which a group begins that was moved to this position: after it, or with the first event that the
-- partition has. It returns nil if the partition has no metadata.
local function start_of(meta, position)
  local ends = call('HMGET', meta, 'high', 'first')
  return ends[1] and format_integer(max(tonumber(position), tonumber(ends[2] or 1) - 1))
end
