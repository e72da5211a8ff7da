-- Repairs a log to whose end somebody else has added entries, for example with XADD *. Such an entry has a time as its ID, and Rheo's have the much lower
-- IDs "<sequence>-0", so Redis refuses all further events. The script moves those entries to another stream, where nothing is lost, and sets the log's
-- last ID back to the partition's last sequence (high). It must never touch an entry up to that ID. loss.go calls it when an append was refused.
-- KEYS: metadata, log, foreign entries
-- Returns how many it has moved.
local meta, log, foreign = unpack(KEYS)
local high = call('HGET', meta, 'high')
if not high then
  return missing_key('LOSTMETA', meta)
end
local count = 0
repeat
  local entries = call('XRANGE', log, '(' .. high .. '-0', '+', 'COUNT', PAGE)
  for _, entry in ipairs(entries) do
    local id, fields = entry[1], entry[2]
    call('XADD', foreign, '*', unpack(fields))
    call('XDEL', log, id)
  end
  count = count + #entries
until #entries < PAGE
if redis.REDIS_VERSION_NUM then -- since Redis 7.0, which also counts the entries to show the lag of groups
  -- The last ID may not lie below the highest deleted one. So a call of its own lowers that first, as far as Redis allows.
  local LOWEST_ID, HIGHEST_ID = '0-1', '18446744073709551615-18446744073709551615'
  call('XSETID', log, HIGHEST_ID, 'MAXDELETEDID', LOWEST_ID)
  call('XSETID', log, high == '0' and LOWEST_ID or high .. '-0', 'ENTRIESADDED', high)
else
  call('XSETID', log, high .. '-0')
end
return count
