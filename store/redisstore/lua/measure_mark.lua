-- Computes the "time mark" of a block of up to a few hundred events: its earliest and latest timestamp. A search by
-- time uses these marks to skip blocks (search.go). Timestamps can be out of order, so the whole block has to be read.
-- The script is read-only, and save_marks.lua stores the result.
-- KEYS: metadata, log
-- ARGV: the block's first and last sequence
-- Returns both timestamps, or nothing if the block has no events. If the block extends past the end of the partition,
-- the result is 0, because its mark could still change.
-- Includes: entries.lua

local meta, log = KEYS[1], KEYS[2]
local from, last = ARGV[1], ARGV[2]
local ENTRIES = 32 -- per command; few, because events can be large
local last_in_partition = tonumber(call('HGET', meta, 'high') or 0)
if last_in_partition < tonumber(last) then
  return 0
end
if call('EXISTS', log) == 0 then
  return missing_key('LOSTLOG', log)
end
local oldest, newest
repeat
  local entries = call('XRANGE', log, from, last, 'COUNT', ENTRIES)
  for _, entry in ipairs(entries) do
    local time = timestamps_of(entry) -- nil for an entry that Rheo didn't write
    if time and (not oldest or is_before(time, oldest)) then
      oldest = time
    end
    if time and (not newest or is_before(newest, time)) then
      newest = time
    end
    from = '(' .. entry[1]
  end
until #entries < ENTRIES
return {oldest, newest}
