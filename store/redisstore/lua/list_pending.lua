-- Lists one page of a group's pending events in a partition, with the state of each. Read-only.
-- KEYS: metadata, log, the group's hash, reasons (last errors), parked (lanes.lua), strikes
-- ARGV: group, test clock or '', the sequence to continue after, the maximum number of events
-- Returns a flat list with seven values per event (see the last loop), followed by the first and last sequence of the
-- events that a replay made new again. Those events are unfinished too, but aren't in the pending list. pending.go
-- reads the reply by position, so change both together.
--
-- A row's owner encodes the event's state (pending.lua). If you add a kind of owner, add a case to describe_row.
-- Includes: strikes.lua, lanes.lua

local meta, log, state, reasons, parked, strikes = unpack(KEYS)
local group, after, count = ARGV[1], tonumber(ARGV[3]), tonumber(ARGV[4])
local high = tonumber(call('HGET', meta, 'high'))
if not high then
  return missing_key('LOSTMETA', meta)
end
local position, cursor, next_suspect_report = unpack(call('HMGET', state, 'position', 'cursor', 'suspects'))
if not position then
  return missing_key('LOSTGROUP', state)
end

local now = current_time(ARGV[2])
local rows = call('XPENDING', log, group, after + 1, '+', count)
local listed_at = #rows > 0 and find_list_time(log, group, rows[1])
local sequences = sequences_of(rows)
local last_errors = load_fields(reasons, sequences)
local parked_events = find_parked({parked = parked}, sequences)
local strike_fields = load_fields(strikes, sequences)

-- describe_row returns an event's failed attempts, the end of its wait or lease, the consumer that holds a valid
-- lease on it (or ''), and whether it has an expired lease.
local function describe_row(row, sequence)
  local owner, attempts = row[OWNER], attempt_of(row)
  if owner == WAITING then -- waiting for a retry
    return attempts, due_time_of(row, listed_at), ''
  elseif owner == SUSPECT then -- a possible poison message waits until a fetch next reports it
    return attempts, tonumber(next_suspect_report or NEVER), ''
  elseif owner == PARKED and parked_events[sequence] then -- the due time is in the index (lanes.lua)
    return attempts, parked_events[sequence].due, ''
  elseif is_behind(owner) then -- waiting for its key rather than for a time
    return attempts, AT_ONCE, ''
  end
  local expires = due_time_of(row, listed_at)
  return attempts - 1, expires, expires > now and owner or '', expires <= now -- the current attempt hasn't failed
end

local reply = {}
for i, row in ipairs(rows) do
  local sequence, n = sequences[i], #reply
  local failures, due, consumer, has_expired = describe_row(row, sequence)
  reply[n + 1] = sequence
  reply[n + 2] = failures
  reply[n + 3] = last_errors[sequence] or ''
  reply[n + 4] = consumer
  reply[n + 5] = due > now and due or 0 -- ms
  reply[n + 6] = count_strikes(strike_fields[sequence]) == GIVEN_UP_STRIKES and 1 or 0 -- an operator gave it up
  reply[n + 7] = has_expired and 1 or 0
end
-- A replay moves the position back but leaves the cursor, so the replayed events lie between the two.
local first_replayed, last_replayed = max(tonumber(position), after) + 1, min(tonumber(cursor), high)
return {reply, first_replayed, last_replayed}
