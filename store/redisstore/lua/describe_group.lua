-- Reports a group's progress and backlog in one partition. Wait, draining and retention rely on the sequences, the
-- pending count and the idle time, so those must be exact. Only the reasons why events are waiting may be estimated.
-- KEYS: metadata, log, the group's hash, dead letters, parked, turns, last_leased
-- ARGV: group, test clock
-- Returns the list at the end of this file. parseDescription in describe.go reads it by position, so change both
-- together.
--
-- The script's work must not grow with the backlog. A large backlog is "parked" in a queue per key, called a lane
-- (lanes.lua), so the script estimates from the lanes' counters and due times.
--
-- For example, if the log ends at 12, the group has reached 9 and only 7 is unfinished, then high is 12, position and
-- cursor are 9, and the frontier is 6.
--
-- The script must work on a replica. Its only write, which is allowed to fail, initializes "seen" for a group that an
-- older release created without that field.
-- Includes: group_state.lua, entries.lua, expired.lua, lanes.lua

local meta, log, state, dead, parked, turns, last_leased = unpack(KEYS)
local group, test_time = unpack(ARGV)

local stored_high, stored_first = unpack(call('HMGET', meta, 'high', 'first'))
if not stored_high then
  return missing_key('LOSTMETA', meta)
end
local stored_position, stored_cursor, lapses, stored_missed, seen, paused, paused_until = unpack(
  call('HMGET', state, 'position', 'cursor', 'lapses', 'missed', 'seen', 'paused', 'paused_until'))
if not stored_position then
  return missing_key('LOSTGROUP', state)
end
local now, server_now = current_time(test_time)
if not seen then
  redis.pcall('HSET', state, 'seen', now)
end

-- count_parked_due estimates how many parked events are due, assuming one for each key's queue (lane) that is due. If
-- more than MOST_WAITING lanes are due, or any is overdue, the consumers aren't keeping up, so all the events count as
-- due. A negative score means due, but isn't a time.
local function count_parked_due(count)
  local OVERDUE = 10000 -- ms; must match splitWaiting in storekit/partition.go
  local due_lanes = call('ZCOUNT', turns, '-inf', now)
  local is_backed_up = due_lanes > MOST_WAITING or call('ZCOUNT', turns, 0, now - OVERDUE) > 0
  return is_backed_up and count or min(due_lanes, count)
end

-- add_parked estimates why the parked events are waiting. Of those that aren't due, the failed (FAILED) and deferred
-- (PUT_OFF) ones count as waiting for a time, and the rest (IN_LINE) as waiting for their key.
local function add_parked(waiting, count)
  local stored_in_line, stored_put_off = unpack(call('HMGET', parked, IN_LINE, PUT_OFF))
  -- The counters can be too high, because older releases removed events without updating them.
  local in_line = min(tonumber(stored_in_line or 0), count)
  local put_off = min(tonumber(stored_put_off or 0), count - in_line)
  local due = count_parked_due(count)
  local for_time = max(0, count - in_line - due)
  waiting.by_cause[IN_LINE] = waiting.by_cause[IN_LINE] + in_line
  waiting.by_cause[PUT_OFF] = waiting.by_cause[PUT_OFF] + put_off
  waiting.for_time = waiting.for_time + for_time
  waiting.parked_for_key = count - due - for_time
  waiting.parked_due = due
end

-- count_idle_lanes samples the keys at the front of the round-robin queue, and counts those with no event in flight. It
-- checks only one leased event per key (fetch_keys_stored.lua), so the result is meaningful only under per-key
-- ordering.
local function count_idle_lanes()
  local SAMPLE = 32
  local idle = 0
  for _, lane in ipairs(call('ZRANGEBYSCORE', turns, '-inf', '(0', 'LIMIT', 0, SAMPLE)) do
    local sequence = string.match(call('HGET', last_leased, lane) or '', '(%d+)%D*$')
    local row = sequence and call('XPENDING', log, group, sequence, sequence, 1)[1]
    if not row or is_waiting(row[OWNER]) then
      idle = idle + 1
    end
  end
  return idle
end

-- add_unparked counts why the events in rows are waiting.
local function add_unparked(waiting, rows)
  for _, row in ipairs(rows) do
    local has_due_time = row[OWNER] == WAITING -- the other owners' events are waiting for their key
    local cause = cause_of(row[FAILURES], has_due_time and has_delay(row, server_now))
    waiting.by_cause[cause] = waiting.by_cause[cause] + 1
    if has_due_time and due_time_of(row, server_now) > now then
      waiting.for_time = waiting.for_time + 1
    end
  end
end

-- count_waiting takes {name, number of events} for each owner, and counts the events that have no lease.
local function count_waiting(owners)
  local waiting = {total = 0, by_cause = {[FAILED] = 0, [PUT_OFF] = 0, [IN_LINE] = 0}, for_time = 0, parked_for_key = 0, parked_due = 0}
  local rows_left = PAGE -- a large backlog gets parked, so one page is enough
  for _, pair in ipairs(owners) do
    local owner, count = pair[1], tonumber(pair[2])
    if is_waiting(owner) then
      waiting.total = waiting.total + count
      if owner == PARKED then
        add_parked(waiting, count)
      elseif owner ~= SUSPECT and rows_left > 0 then -- possible poison messages only add to the total
        local rows = call('XPENDING', log, group, '-', '+', rows_left, owner)
        rows_left = rows_left - #rows
        add_unparked(waiting, rows)
      end
    end
  end
  return waiting
end

-- find_timestamp returns the timestamp of the first event at or after a sequence, or ''.
local function find_timestamp(sequence)
  local entry = call('XRANGE', log, sequence, '+', 'COUNT', 1)[1]
  return entry and timestamps_of(entry) or ''
end

-- find_last_failure returns the latest failure time among the last few dead letters, or 0. A dead letter is
-- "sequence:attempts:time:reason".
local function find_last_failure()
  local LAST_DEAD_LETTERS = 20 -- must match storeparts.LastDeadLetters
  local latest = 0
  for _, letter in ipairs(call('ZREVRANGE', dead, 0, LAST_DEAD_LETTERS - 1)) do
    latest = max(latest, tonumber(string.match(letter, '^%d+:%d+:(%d+)') or 0))
  end
  return latest
end

-- The next fetch will skip any trimmed events, so report them as already skipped.
local high, cursor, last_trimmed = tonumber(stored_high), tonumber(stored_cursor), tonumber(stored_first or 1) - 1
local position = max(tonumber(stored_position), last_trimmed)
local missed = tonumber(stored_missed or 0) + max(0, last_trimmed - cursor)

local pending, _, _, owners = unpack(call('XPENDING', log, group))
local waiting = count_waiting(owners or {})
local expired, counted_through = 0, 0
local next_expiry = parse_lapses(lapses) -- no lease expires before this time
if pending > waiting.total and next_expiry <= now then
  expired, counted_through = count_expired(log, group, test_time, '-')
end
local frontier = find_frontier(log, group, position)
local oldest_unfinished = frontier < high and find_timestamp(frontier + 1) or ''
local last_failure = find_last_failure()
local all_lanes, queued_lanes, idle_lanes = 0, 0, 0
if waiting.parked_due > 0 then
  all_lanes, queued_lanes, idle_lanes = call('ZCARD', turns), call('ZCOUNT', turns, '-inf', '(0'), count_idle_lanes()
end

return {
  high,                      -- the partition's last sequence
  position,                  -- events after this sequence are new to the group
  cursor,                    -- the highest sequence that the group has reached
  frontier,                  -- the committed offset
  pending,                   -- events that were reached but aren't finished
  waiting.total,             -- pending events without a lease
  expired,                   -- expired leases
  counted_through,           -- the last sequence checked for expiry, or 0 if all were
  call('ZCARD', dead),
  missed,                    -- events that were removed before the group read them
  now - (seen or now),       -- ms since a process last reported running the group's consumers
  waiting.by_cause[IN_LINE], -- events that never failed, but are queued behind others
  waiting.by_cause[PUT_OFF], -- events that never failed, but were deferred
  oldest_unfinished,         -- the timestamp of the event after the frontier, or ''
  paused or '',              -- the reason for the last pause
  paused_until or '0',       -- the end of that pause, in µs
  now,                       -- ms
  last_failure,              -- ms, or 0
  waiting.for_time,          -- events that are waiting for a time
  waiting.parked_for_key,    -- parked events that are waiting for their key
  waiting.parked_due,        -- parked events that are due
  all_lanes,                 -- keys with parked events, or 0 if no parked event is due
  queued_lanes,              -- how many of those keys are in the round-robin queue
  idle_lanes,                -- a lower bound for the queued keys that have no event in flight
}
