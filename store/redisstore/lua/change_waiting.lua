-- Applies a repair action to a group's unfinished events, in the given ranges of one partition:
--
--   wake               makes events that a circuit breaker deferred ("held" events) due now
--   retry_now          does the same, and also ends the backoff of failed events
--   give_up            dead-letters waiting events, but leaves leased events alone
--   give_up_in_flight  also dead-letters expired leases, and makes valid leases unacknowledgeable (given_up.lua)
--
-- KEYS: metadata, log, the group's keys (group_keys.lua)
-- ARGV: group; test clock; action; the first and last sequence of each range, in ascending order
-- Returns the number of events changed, the sequence to continue from, and NEVER as the upper bound. To avoid blocking
-- the server, a call examines only about MAX_SCANNED events. repair.go clips its ranges to the returned bounds and
-- calls again until nothing is left.
--
-- An event that leaves the pending list must also be removed from the lanes (lanes.lua) and from the hashes of last
-- errors and strikes.
-- Includes: given_up.lua, end_waits.lua

local group, meta = read_group(ARGV[1])
local now, action = current_time(ARGV[2]), ARGV[3]
local gives_up = action == 'give_up' or action == 'give_up_in_flight'
local FIRST_RANGE = 4

local high = tonumber(call('HGET', meta, 'high'))
if not high then
  return missing_key('LOSTMETA', meta)
end
local stored_position, stored_cursor, ranks = unpack(call('HMGET', group.state, 'position', 'cursor', 'ranks'))
if not stored_position then
  return missing_key('LOSTGROUP', group.state)
end
local position = tonumber(stored_position) -- fetches treat the events after this sequence as new
local cursor = tonumber(stored_cursor)     -- the highest sequence reached; above position after a replay
local lanes = lanes_of(ranks, group.lane_keys) -- the index of waiting events, or nil (lanes.lua)

-- After a replay has moved the position back, the replayed events are unfinished but not in the pending list.
-- make_replayed_pending adds them, up to last, so that give_up can find them.
local function make_replayed_pending(last)
  reopen_events(group, list_range(position + 1, last))
  set_position(group.log, group.name, last)
  -- Resetting "waits" makes the next fetch scan for due events.
  call('HSET', group.state, 'position', last, 'waits', AT_ONCE)
end

-- make_due applies wake or retry_now, and returns how many rows it changed.
local function make_due(rows)
  return end_waits(group, lanes, now, describe_waiting(group, lanes, rows), function(event, is_held)
    local is_in_backoff = event.failures > 0 and is_delayed(event, now)
    return is_held or (action == 'retry_now' and is_in_backoff)
  end)
end

-- mark_given_up replaces the token of a valid lease, and returns false if the event had already been given up. The
-- event stays leased, because the next event with its key must not start while the handler is running. It also gets the
-- maximum crash count, so that it is dead-lettered if the lease expires.
local function mark_given_up(row, expires)
  local sequence = sequence_of(row[ID])
  if count_strikes(call('HGET', group.strikes, sequence)) == GIVEN_UP_STRIKES then
    return false
  end
  call('HSET', group.strikes, sequence, GIVEN_UP_STRIKES)
  -- Drop the cached range of this fetch's leases, or settle.lua would acknowledge this one without checking its token.
  call('HDEL', group.batches, format_integer(token_of(row)))
  local count = given_up_token(token_of(row)) * ATTEMPTS + attempt_of(row)
  set_pending(group.log, group.name, row[OWNER], {sequence}, expires, count)
  return true
end

-- make_dead_letters takes a list of {sequence, attempts, reason}. The reason defaults to the event's last error.
local function make_dead_letters(letters)
  local sequences = {}
  for i, letter in ipairs(letters) do
    sequences[i] = letter.sequence
  end
  local last_errors = load_fields(group.reasons, sequences)
  for _, letter in ipairs(letters) do
    letter.reason = letter.reason or last_errors[letter.sequence] or GIVEN_UP
  end
  remove_pending(group.log, group.name, sequences)
  change_lanes(lanes, sequences)
  add_dead_letters(group.dead, letters, now)
  forget_failures(group, sequences)
end

-- give_up applies give_up or give_up_in_flight to the rows, and returns how many it changed.
local function give_up(rows)
  local takes_leases = action == 'give_up_in_flight'
  local listed_at = takes_leases and #rows > 0 and find_list_time(group.log, group.name, rows[1])
  local letters, marked = {}, 0
  for _, row in ipairs(rows) do
    local sequence = sequence_of(row[ID])
    if is_waiting(row[OWNER]) then
      letters[#letters + 1] = {sequence = sequence, attempts = row[FAILURES]}
    elseif takes_leases then
      local expires = due_time_of(row, listed_at)
      if expires <= now then
        letters[#letters + 1] = {sequence = sequence, attempts = attempt_of(row) - 1, reason = GIVEN_UP}
        call('HDEL', group.batches, format_integer(token_of(row)))
      elseif mark_given_up(row, expires) then
        marked = marked + 1
      end
    end
  end
  make_dead_letters(letters)
  return #letters + marked
end

-- change_ranges calls change with each page of pending rows in the ranges. It returns the sum of the results, and the
-- first sequence that it didn't examine.
local function change_ranges(change)
  local count, scanned, from = 0, 0, nil
  for i = FIRST_RANGE, #ARGV, 2 do
    local last = tonumber(ARGV[i + 1])
    from = tonumber(ARGV[i])
    while from <= last and scanned < MAX_SCANNED do
      local rows = call('XPENDING', group.log, group.name, from, last, PAGE)
      count = count + change(rows)
      scanned = scanned + #rows
      from = #rows < PAGE and last + 1 or sequence_of(rows[#rows][ID]) + 1
    end
    if scanned >= MAX_SCANNED then
      break
    end
  end
  return count, from
end

local last_replayed = min(tonumber(ARGV[#ARGV]), cursor, high)
if gives_up and position < last_replayed then
  make_replayed_pending(min(last_replayed, position + MAX_SCANNED))
  return {0, 1, NEVER} -- the next call starts over with all ranges
end

local count, first_left = change_ranges(gives_up and give_up or make_due)
if count > 0 then -- make the next fetch scan for due events, and update the committed offset ("floor")
  call('HSET', group.state, 'waits', AT_ONCE, 'floor', find_frontier(group.log, group.name, position))
end
return {count, first_left, NEVER}
