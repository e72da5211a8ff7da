-- Makes waiting events due now, for the repairs RetryNow and Wake. change_waiting.lua and wake_keys.lua list the events
-- and choose among them.
--
-- An event's due time is normally in its row of the pending list (pending.lua). If many events are waiting, they are
-- "parked" in a queue per key, or lane, which then has the due time (lanes.lua). Any change must handle both cases,
-- which storetest's "held" tests cover.
--
-- An event that a circuit breaker deferred is "held", and has the mark 'held <due time>' in the strikes hash
-- (strikes.lua). end_waits changes that mark to 'woken'. The next fetch reports the mark, which tells the breaker that
-- the wait was cut short.
--
-- In this file, an event is a table with these fields:
--   sequence
--   due       the due time, or AT_ONCE
--   failures  the number of failed attempts; may be nil for a parked event
--   parked    the event's record in the lanes, if it is parked
-- Includes: group_keys.lua, strikes.lua, lanes.lua

local MAX_SCANNED = 5000 -- events examined per call, which limits how long the server is blocked

-- describe_waiting converts XPENDING rows to events, omitting leases and suspects (possible poison messages).
local function describe_waiting(group, lanes, rows)
  local events, parked_sequences, listed_at = {}, {}, nil
  for _, row in ipairs(rows) do
    local owner = row[OWNER]
    if is_waiting(owner) and owner ~= SUSPECT then
      local event = {sequence = sequence_of(row[ID]), failures = row[FAILURES], due = AT_ONCE}
      events[#events + 1] = event
      if owner == PARKED then
        parked_sequences[#parked_sequences + 1] = event.sequence
      elseif owner == WAITING then
        listed_at = listed_at or find_list_time(group.log, group.name, row)
        event.due = has_delay(row, listed_at) and due_time_of(row, listed_at) or AT_ONCE
      end
    end
  end
  local records = find_parked(lanes, parked_sequences)
  for _, event in ipairs(events) do
    event.parked = records[event.sequence]
    if event.parked then
      event.due = event.parked.due
    end
  end
  return events
end

-- is_delayed reports whether end_waits has to move an event's due time. A parked event that is already due is left
-- alone, so that it keeps its position in its lane.
local function is_delayed(event, now)
  if event.parked then
    return event.due > now
  end
  return event.due > AT_ONCE
end

-- has_held_mark reports whether an event's "held" mark belongs to its current wait. Older releases left the mark
-- behind when they released an event with a handler's own delay, and the mark's due time then differs from the event's.
local function has_held_mark(event, strike_field, now)
  local IMPRECISION = 100 -- ms; due times derived from the pending list aren't exact
  local mark, marked_due = parse_mark(strike_field)
  if mark ~= 'held' then
    return false
  end
  return event.due <= now or (marked_due > now and math.abs(event.due - marked_due) < IMPRECISION)
end

-- end_waits takes up to PAGE events, and makes those due for which is_chosen(event, is_held) is true. It returns how
-- many it chose. If there were any, the caller must reset the field "waits" (request_scan), or fetches may overlook
-- them.
local function end_waits(group, lanes, now, events, is_chosen)
  local sequences = {}
  for i, event in ipairs(events) do
    sequences[i] = event.sequence
  end
  local strike_fields = load_fields(group.strikes, sequences)

  local count, marks, unparked, parked_sequences, parked_records = 0, {}, new_event_list(), {}, {}
  for _, event in ipairs(events) do
    local field = strike_fields[event.sequence]
    local is_held = has_held_mark(event, field, now)
    if is_chosen(event, is_held) then
      count = count + 1
      if is_held then
        table.insert(marks, event.sequence)
        table.insert(marks, count_strikes(field) .. ' woken')
      end
      if is_delayed(event, now) and event.parked then
        event.parked.due = now
        table.insert(parked_sequences, event.sequence)
        table.insert(parked_records, event.parked)
      elseif is_delayed(event, now) then
        add_event(unparked, event.sequence, event.failures)
      end
    end
  end
  if count == 0 then
    return 0
  end

  begin_writes(group.strikes)
  call_in_pages('HSET', group.strikes, marks)
  change_lanes(lanes, parked_sequences, parked_records)
  -- Events that are no longer in the log count as finished.
  local missing = set_waiting(group.log, group.name, WAITING, unparked, AT_ONCE)
  forget_failures(group, missing)
  return count - #missing
end
