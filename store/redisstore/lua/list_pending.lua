-- Lists a page of the events that a group has begun and not finished, in one partition, with the state of each. It only reads.
-- KEYS: metadata, log, the group's hash, reasons (last errors), parked (index of a large backlog), strikes (counts for poison messages)
-- ARGV: group, the time of a test's clock or '', sequence after which to continue, maximum of events
-- Returns a flat list with six values for each event; see the last loop. Two numbers follow: the first and last sequence of the events that a replay has
-- made new again. These are unfinished, too, but not in the Redis pending list. pending.go reads the reply by position, so change both together.
--
-- A row is an entry of the pending list, and its owner gives the state of the event: a real consumer has a lease, and a special name such as WAITING
-- says why the event waits (pending.lua). A new kind of owner needs a case in describe_row.
--
-- group_state.lua explains the fields of the group's hash.
-- Includes: strikes.lua, lanes.lua

local meta, log, state, reasons, parked, strikes = unpack(KEYS)
local group, after, count = ARGV[1], tonumber(ARGV[3]), tonumber(ARGV[4])
local high = tonumber(call('HGET', meta, 'high')) -- the last sequence of the partition
if not high then
  return missing_key('LOSTMETA', meta)
end
local position, cursor, next_suspect_report = unpack(call('HMGET', state, 'position', 'cursor', 'suspects'))
if not position then
  return missing_key('LOSTGROUP', state)
end

local now = current_time(ARGV[2])
local rows = call('XPENDING', log, group, after + 1, '+', count)
local listed_at = #rows > 0 and find_list_time(log, group, rows[1]) -- a row's due time is encoded in its idle time, which is relative to this
local sequences = sequences_of(rows)
local last_errors = load_fields(reasons, sequences)
local parked_events = find_parked({parked = parked}, sequences)
local strike_fields = load_fields(strikes, sequences)

-- describe_row returns the failed attempts of an event, until when it waits or is leased, and the consumer that has a valid lease, or ''.
local function describe_row(row, sequence)
  local owner, attempts = row[OWNER], attempt_of(row)
  if owner == WAITING then -- for a retry
    return attempts, due_time_of(row, listed_at), ''
  elseif owner == SUSPECT then -- a possible poison message. All have the same time: when a fetch next tells a consumer of them
    return attempts, tonumber(next_suspect_report or NEVER), ''
  elseif owner == PARKED and parked_events[sequence] then -- part of a large backlog, whose index has the time (lanes.lua)
    return attempts, parked_events[sequence].due, ''
  elseif is_behind(owner) then -- waiting for other events of its key, and not for a time
    return attempts, AT_ONCE, ''
  end
  local expires = due_time_of(row, listed_at)
  return attempts - 1, expires, expires > now and owner or '' -- the last attempt is under way
end

local reply = {}
for i, row in ipairs(rows) do
  local sequence, n = sequences[i], #reply
  local failures, due, consumer = describe_row(row, sequence)
  reply[n + 1] = sequence
  reply[n + 2] = failures
  reply[n + 3] = last_errors[sequence] or ''
  reply[n + 4] = consumer
  reply[n + 5] = due > now and due or 0 -- ms
  reply[n + 6] = count_strikes(strike_fields[sequence]) == GIVEN_UP_STRIKES and 1 or 0 -- an operator has asked to make it a dead letter
end
-- A replay moves the position back, while the cursor stays at the highest sequence that the group has had. Without a replay, the range is empty.
local first_replayed, last_replayed = max(tonumber(position), after) + 1, min(tonumber(cursor), high)
return {reply, first_replayed, last_replayed}
