-- Counts the trimmed entries that stay in the log because a group still needs them (trim.lua). Read-only.
-- KEYS: metadata, log, tombstones
-- Returns the count. Redis can't count a range of a stream, so the script subtracts the partition's untrimmed events
-- from the log's length.
local meta, log, erased = unpack(KEYS)
-- The field "kept" exists only while the log may contain trimmed entries.
local last, first, kept = unpack(call('HMGET', meta, 'high', 'first', 'kept'))
if not kept or #call('XRANGE', log, '-', first - 1, 'COUNT', 1) == 0 then
  return 0
end
local events = last - first + 1 - call('ZCARD', erased) -- erased events have no entry
-- The difference is too low if events were deleted outside Rheo, but the check above found at least one entry.
return max(1, call('XLEN', log) - events)
