-- Changes the unfinished events of a group in some ranges of one partition, on request. The actions are:
--
--   wake               makes held events due now: those that a circuit breaker has deferred
--   retry_now          does the same, and also ends the backoff of events that have failed
--   give_up            makes dead letters of events that wait, and leaves leased events alone
--   give_up_in_flight  also makes dead letters of expired leases, and changes valid leases so that they cannot be acknowledged (given_up.lua)
--
-- KEYS: metadata, log, and the keys of the group (group_keys.lua)
-- ARGV: group; time in tests; the action; and the first and last sequence of each range, in order
-- Returns how many events it has changed, the sequence at which to continue, and NEVER (no upper limit). One call looks at about MAX_SCANNED
-- events, so that it does not block the server. repair.go clips its ranges to those two bounds, and calls again until no range is left.
--
-- Each event that leaves the pending list must also leave the lanes, and the hashes of reasons (last errors) and
-- strikes. The delivery count of a leased row is token * ATTEMPTS + attempt. The token is the fencing token that an
-- acknowledgement must show.
-- Includes: given_up.lua, end_waits.lua

local group, meta = read_group(ARGV[1])
local now, action = current_time(ARGV[2]), ARGV[3]
local gives_up = action == 'give_up' or action == 'give_up_in_flight'
local FIRST_RANGE = 4

local high = tonumber(call('HGET', meta, 'high')) -- the partition's last sequence
if not high then
  return missing_key('LOSTMETA', meta)
end
local stored_position, stored_cursor, ranks = unpack(call('HMGET', group.state, 'position', 'cursor', 'ranks'))
if not stored_position then
  return missing_key('LOSTGROUP', group.state)
end
local position = tonumber(stored_position) -- fetches read the events after it from the log, as new ones
local cursor = tonumber(stored_cursor)     -- the highest sequence that the group has had; above the position after a replay
local lanes = lanes_of(ranks, group.lane_keys) -- nil unless the group has that index; ranks says how it is sorted

-- make_replayed_pending is for a replay that has moved the position back. The events after the position then wait, too, but have no row.
local function make_replayed_pending(last)
  reopen_events(group, list_range(position + 1, last))
  set_position(group.log, group.name, last)
  call('HSET', group.state, 'position', last, 'waits', AT_ONCE) -- "waits" is when a fetch next looks for due events
end

-- make_due carries out wake and retry_now for some rows, and returns how many it has changed.
local function make_due(rows)
  return end_waits(group, lanes, now, describe_waiting(group, lanes, rows), function(event, is_held)
    local is_in_backoff = event.failures > 0 and is_delayed(event, now)
    return is_held or (action == 'retry_now' and is_in_backoff)
  end)
end

-- mark_given_up gives a valid lease another token, and returns whether it was not given up before. The event stays leased, because the next event
-- of its key must not begin while the handler still runs. If the lease expires, GIVEN_UP_STRIKES makes the event a dead letter.
local function mark_given_up(row, expires)
  local sequence = sequence_of(row[ID])
  if count_strikes(call('HGET', group.strikes, sequence)) == GIVEN_UP_STRIKES then
    return false
  end
  call('HSET', group.strikes, sequence, GIVEN_UP_STRIKES)
  call('HDEL', group.batches, format_integer(token_of(row))) -- settle.lua acknowledges the leases in this hash without checking their rows
  local count = given_up_token(token_of(row)) * ATTEMPTS + attempt_of(row)
  set_pending(group.log, group.name, row[OWNER], {sequence}, expires, count)
  return true
end

-- make_dead_letters takes tables with sequence, attempts and an optional reason, which replaces the event's last error.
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

-- give_up carries out give_up and give_up_in_flight for some rows, and returns how many it has changed.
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

-- change_ranges calls change with the rows of the ranges, page by page. It returns the sum of the results, and the first sequence that it has not seen.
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
  return {0, 1, NEVER} -- all ranges are left for the next call
end

local count, first_left = change_ranges(gives_up and give_up or make_due)
if count > 0 then -- the next fetch must look for due events, and the committed offset ("floor") may have moved
  call('HSET', group.state, 'waits', AT_ONCE, 'floor', find_frontier(group.log, group.name, position))
end
return {count, first_left, NEVER}
