-- Lists events that a group has begun and not finished.
-- KEYS: metadata, log, group, reasons
-- ARGV: group, time in tests, sequence after which to continue, maximum of events
-- Returns sequence, failed attempts, reason, consumer, and the time until which it waits or is leased, in ms, of each event in
-- the pending list; and the first and last sequence of the events after them that a replay has made new again.
local meta, log, state, reasons = unpack(KEYS)
local group, after, limit = ARGV[1], tonumber(ARGV[3]), tonumber(ARGV[4])
local high = tonumber(call('HGET', meta, 'high'))
if not high then
  return missing_key('LOSTMETA', meta)
end
local saved = call('HMGET', state, 'position', 'cursor', 'suspects')
if not saved[1] then
  return missing_key('LOSTGROUP', state)
end
local position, cursor, suspects = tonumber(saved[1]), tonumber(saved[2]), tonumber(saved[3] or NEVER)

local now = current_time(ARGV[2])
local list = call('XPENDING', log, group, after + 1, '+', limit)

-- find_list_time returns the time of the server from which the list counts how long entries have been idle. It asks for the first entry
-- again, because so short a command mostly begins and ends in the same ms. On a slow server, the result is a little too late.
local function find_list_time()
  local first, found = list[1], NEVER
  for _ = 1, 10 do
    local before = server_time()
    local idle = call('XPENDING', log, group, first[1], first[1], 1)[1][3]
    local after = server_time()
    found = min(found, after - idle + first[3])
    if before == after then
      break
    end
  end
  return found
end

local server = list[1] and find_list_time()
local sequences, out = {}, {}
for i, p in ipairs(list) do
  sequences[i] = sequence_of(p[1])
end
local found = load_fields(reasons, sequences)
for i, p in ipairs(list) do
  local attempts, due, consumer = p[4] % ATTEMPTS, server - p[3] + TEN_YEARS, ''
  if p[2] == SUSPECT then
    due = suspects
  elseif string.sub(p[2], 1, #BEHIND) == BEHIND then
    due = 0
  elseif p[2] ~= WAITING then
    attempts = attempts - 1 -- the last one is under way
    consumer = due > now and p[2] or ''
  end
  local n = #out
  out[n + 1], out[n + 2], out[n + 3] = sequences[i], attempts, found[sequences[i]] or ''
  out[n + 4], out[n + 5] = consumer, due > now and due or 0
end
return {out, max(position, after) + 1, min(cursor, high)}
