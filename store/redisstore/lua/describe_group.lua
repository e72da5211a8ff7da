-- Reports the progress and the backlog of a group in one partition. Besides monitoring, Wait, drains and retention
-- rely on the sequences, the pending count and the time since "seen". So estimate only why events wait.
-- KEYS: metadata, log, the group's hash, dead letters, parked, turns, last_leased
-- ARGV: group, time in tests
-- Returns the list in the last statement. parseDescription in describe.go reads it in that order, so change both together.
--
-- The script's work must not grow with the pending events. If events are parked, it estimates from the counters in the
-- hash "parked" and the lanes' due times in the sorted set "turns" (lanes.lua).
--
-- If the log ends at 12, the group has had 1 to 9, and only 7 is unfinished, then high is 12, position and cursor are 9, and the frontier is 6.
-- A replay can move position below cursor.
--
-- It must work on a replica. Its only write, which may fail, sets "seen" (when consumers last ran) if an older version
-- has created the group without it.
-- Includes: group_state.lua, entries.lua, expired.lua, lanes.lua

local meta, log, state, dead, parked, turns, last_leased = unpack(KEYS)
local group, test_time = unpack(ARGV)

local stored_high, stored_first = unpack(call('HMGET', meta, 'high', 'first'))
if not stored_high then
  return missing_key('LOSTMETA', meta)
end
local stored_position, stored_cursor, lapses, stored_missed, seen, paused, paused_until = unpack(
  call('HMGET', state, 'position', 'cursor', 'lapses', 'missed', 'seen', 'paused', 'paused_until')) -- group_state.lua explains them
if not stored_position then
  return missing_key('LOSTGROUP', state)
end
local now, server_now = current_time(test_time)
if not seen then
  redis.pcall('HSET', state, 'seen', now)
end

-- count_parked_due estimates how many of the parked events are due. A due lane has at least one. If more than MOST_WAITING (64) lanes are due, or
-- one is overdue, consumers do not get to them, so all events count. A negative score is no time: the lane is due, and in a round-robin queue.
local function count_parked_due(count)
  local OVERDUE = 10000 -- ms; as in splitWaiting of storekit/group.go
  local due_lanes = call('ZCOUNT', turns, '-inf', now)
  local is_backed_up = due_lanes > MOST_WAITING or call('ZCOUNT', turns, 0, now - OVERDUE) > 0
  return is_backed_up and count or min(due_lanes, count)
end

-- add_parked estimates why the parked events wait. Those that have failed or were deferred wait for a time unless they are due, and the rest for their key.
-- The causes are FAILED, PUT_OFF (deferred without a failure) and IN_LINE (other events only come first).
local function add_parked(waiting, count)
  local stored_in_line, stored_put_off = unpack(call('HMGET', parked, IN_LINE, PUT_OFF))
  local in_line = min(tonumber(stored_in_line or 0), count) -- the counters can be too high, because older versions remove events without them
  local put_off = min(tonumber(stored_put_off or 0), count - in_line)
  local due = count_parked_due(count)
  local for_time = max(0, count - in_line - due)
  waiting.by_cause[IN_LINE] = waiting.by_cause[IN_LINE] + in_line
  waiting.by_cause[PUT_OFF] = waiting.by_cause[PUT_OFF] + put_off
  waiting.for_time = waiting.for_time + for_time
  waiting.parked_for_key = count - due - for_time
  waiting.parked_due = due
end

-- count_idle_lanes returns how many of the next lanes in the round-robin queue have no event in flight, judging by the
-- event that each has had last (fetch_keys_stored.lua). That judgement holds only for keys that are handled in order.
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

-- add_unparked counts why the events in some rows wait.
local function add_unparked(waiting, rows)
  for _, row in ipairs(rows) do
    local has_due_time = row[OWNER] == WAITING -- the owner of retries and deferred events; the others wait for their key
    local cause = cause_of(row[FAILURES], has_due_time and has_delay(row, server_now))
    waiting.by_cause[cause] = waiting.by_cause[cause] + 1
    if has_due_time and due_time_of(row, server_now) > now then
      waiting.for_time = waiting.for_time + 1
    end
  end
end

-- count_waiting takes {name, number of events} of each owner, and returns the counts of the events without a lease.
local function count_waiting(owners)
  local waiting = {total = 0, by_cause = {[FAILED] = 0, [PUT_OFF] = 0, [IN_LINE] = 0}, for_time = 0, parked_for_key = 0, parked_due = 0}
  local rows_left = PAGE -- few events wait without being parked, so it lists no more of these
  for _, pair in ipairs(owners) do
    local owner, count = pair[1], tonumber(pair[2])
    if is_waiting(owner) then
      waiting.total = waiting.total + count
      if owner == PARKED then
        add_parked(waiting, count)
      elseif owner ~= SUSPECT and rows_left > 0 then -- SUSPECT owns possible poison messages, which count only in the total
        local rows = call('XPENDING', log, group, '-', '+', rows_left, owner)
        rows_left = rows_left - #rows
        add_unparked(waiting, rows)
      end
    end
  end
  return waiting
end

-- find_timestamp returns the timestamp of the first event from a sequence on, or ''.
local function find_timestamp(sequence)
  local entry = call('XRANGE', log, sequence, '+', 'COUNT', 1)[1]
  return entry and timestamps_of(entry) or ''
end

-- find_last_failure returns the latest time of the last dead letters, or 0. A dead letter is "sequence:attempts:time:reason".
local function find_last_failure()
  local LAST_DEAD_LETTERS = 20 -- as storeparts.LastDeadLetters
  local latest = 0
  for _, letter in ipairs(call('ZREVRANGE', dead, 0, LAST_DEAD_LETTERS - 1)) do
    latest = max(latest, tonumber(string.match(letter, '^%d+:%d+:(%d+)') or 0))
  end
  return latest
end

-- The next fetch will skip the events that retention has removed, so the reply counts that as done.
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
  position,                  -- the sequence after which events are new to the group
  cursor,                    -- the highest sequence that the group has had
  frontier,                  -- the committed offset
  pending,                   -- events that are begun and not finished
  waiting.total,             -- those of them without a lease
  expired,                   -- expired leases
  counted_through,           -- the sequence up to which those were counted, or 0 if all were
  call('ZCARD', dead),       -- dead letters
  missed,                    -- events that were removed before the group read them
  now - (seen or now),       -- ms since a process has said that it runs consumers of the group
  waiting.by_cause[IN_LINE], -- events that wait behind others, without having failed
  waiting.by_cause[PUT_OFF], -- events that were deferred, without having failed
  oldest_unfinished,         -- the timestamp of the event after the frontier, or ''
  paused or '',              -- the reason of the last pause
  paused_until or '0',       -- its end in µs
  now,                       -- ms
  last_failure,              -- ms, or 0
  waiting.for_time,          -- events that wait for a time
  waiting.parked_for_key,    -- parked events that wait for their key
  waiting.parked_due,        -- parked events that are due
  all_lanes,                 -- keys with parked events, or 0 if none of these events is due
  queued_lanes,              -- those of them in the round-robin queue
  idle_lanes,                -- at least so many of those have no event in flight
}
