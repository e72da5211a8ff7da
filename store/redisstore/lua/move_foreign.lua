-- Repairs a log that another program has appended to, for example with XADD *. Such an entry's ID is a timestamp, which
-- is far higher than Rheo's "<sequence>-0", so Redis refuses all of Rheo's later appends. The script moves those
-- entries to another stream rather than discarding them, and resets the log's last ID to the partition's last sequence.
-- It must never touch an entry up to that ID. loss.go runs it after a refused append.
-- KEYS: metadata, log, the stream for foreign entries
-- Returns the number of entries moved.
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
if redis.REDIS_VERSION_NUM then -- Redis 7.0 or later, which also counts entries to report lag
  -- Redis doesn't allow the last ID to be below the highest deleted ID, so first lower that as far as possible.
  local LOWEST_ID, HIGHEST_ID = '0-1', '18446744073709551615-18446744073709551615'
  call('XSETID', log, HIGHEST_ID, 'MAXDELETEDID', LOWEST_ID)
  call('XSETID', log, high == '0' and LOWEST_ID or high .. '-0', 'ENTRIESADDED', high)
else
  call('XSETID', log, high .. '-0')
end
return count
