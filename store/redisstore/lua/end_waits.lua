-- Makes waiting events due now, for the repairs RetryNow and Wake (store.RepairAction). change_waiting.lua and
-- wake_keys.lua include this file, list the events and say which to choose.
--
-- The due time of an event is kept in one of two places. Usually it is in the event's entry (row) of the Redis pending list (pending.lua). If many
-- events wait, they are parked, and the due time is in an index with a queue (lane) for each key (lanes.lua). A change must handle both. The group
-- "held" of package storetest tries both.
--
-- An event is held if a circuit breaker has deferred it. It then has the mark 'held <due time>', stored in a hash beside its strikes (the count of its
-- expired leases; strikes.lua). end_waits changes the mark to 'woken'. The next fetch passes that on, so the breaker knows that the wait was ended early.
--
-- The functions get a group (group_keys.lua), its lanes or nil, and the time. An event is a table with:
--   sequence
--   due       the due time, or AT_ONCE
--   failures  its failed attempts; a parked event may lack this
--   parked    its record in the index, if it has one
-- Includes: group_keys.lua, strikes.lua, lanes.lua

local MAX_SCANNED = 5000 -- events that one call of a script looks at, because other clients wait meanwhile

-- describe_waiting returns an event for each row of XPENDING. It leaves out leases, and suspects (possible poison messages).
-- A row has only an idle time, so its due time is computed from listed_at, the server time of the XPENDING.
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

-- is_delayed returns whether end_waits must move the due time of an event. A parked event that is due already keeps its place in the lane.
local function is_delayed(event, now)
  if event.parked then
    return event.due > now
  end
  return event.due > AT_ONCE
end

-- has_held_mark returns whether an event is marked as held for its present wait. Older versions leave the mark when they release the event with a
-- delay that a handler has asked for. Then the mark has another due time than the event.
local function has_held_mark(event, strike_field, now)
  local IMPRECISION = 100 -- ms, of a due time that comes from the pending list
  local mark, marked_due = parse_mark(strike_field)
  if mark ~= 'held' then
    return false
  end
  return event.due <= now or (marked_due > now and math.abs(event.due - marked_due) < IMPRECISION)
end

-- end_waits makes the events due for which is_chosen(event, is_held) returns true, and returns how many. The list has up to PAGE events.
-- If there are any, the caller must call request_scan or set "waits" as it does, or fetches may overlook the events.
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

  begin_writes(group.strikes) -- after this write, a server that is out of memory accepts the others
  call_in_pages('HSET', group.strikes, marks)
  change_lanes(lanes, parked_sequences, parked_records)
  local missing = set_waiting(group.log, group.name, WAITING, unparked, AT_ONCE) -- the log no longer has these, so they are finished
  forget_failures(group, missing)
  return count - #missing
end
