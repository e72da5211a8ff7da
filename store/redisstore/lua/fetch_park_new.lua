-- The part of the fetch script (fetch.lua) that takes new events if keys are served round-robin (fetch.round_robin). In
-- the order of the log, a key with many events would starve the others. So the fetch leases no new event directly. It
-- parks them, and moves the group's position over them. fetch_turns.lua then leases a share of each lane.
--
-- With a filter, it parks only the matching events. Rheo's Go code finds them, and passes them in fetch.selection (fetch_selected.lua).
--
-- No later fetch sees an event before the position as new. So each event that the position passes must be parked, unless the filter rejects it or
-- the log lacks it. TestEverybodyGetsATurn checks the shares, and the model of package storetest that nothing is lost.
--
-- fetch_new.lua has the functions that pass gaps in the log and trimmed events.
-- Includes: fetch_parking.lua, fetch_selected.lua

local function new_parked(sequence, event)
  return {sequence = sequence, lane = key_of(event) or NO_KEY, failures = 0, due = AT_ONCE}
end

-- pass_next moves the position over about round_robin.new_events events, and returns them in the form that park_events takes.
local function pass_next(fetch)
  local MAX_BYTES = 8 * 1024 * 1024 -- it reads whole events, and other clients wait meanwhile
  local STEP = 25                   -- events in one read, so that it does not get far past MAX_BYTES
  local progress, events, bytes = fetch.progress, {}, 0
  local reads = math.ceil(min(fetch.round_robin.new_events, PAGE) / STEP)
  for _ = 1, reads do
    if progress.position >= progress.last or bytes > MAX_BYTES then -- last is the end of the log
      break
    end
    local entries = read_next(fetch, STEP)
    for _, entry in ipairs(entries) do
      if move_before(fetch, entry[ID]) then -- false for an entry that Rheo has not written
        local event = event_of(entry)
        Progress.advance(fetch, progress.position + 1)
        events[#events + 1] = new_parked(progress.position, event)
        bytes = bytes + #event
      end
    end
    if #entries < STEP then
      pass_gap(fetch, progress.last)
    end
  end
  return events
end

-- park_new returns false if Rheo must first compare the new events with the filter.
local function park_new(fetch)
  local progress, events = fetch.progress, {}
  skip_trimmed(fetch)
  local before = progress.position
  if not needs_selection(fetch) then
    events = pass_next(fetch)
  elseif is_selection_valid(fetch) then
    -- '' stands in for an event that the log has lost since the selection. park_events leaves it out, and adds it to batch.missing.
    for _, sequence in ipairs(fetch.selection.sequences) do
      if sequence > before then
        events[#events + 1] = new_parked(sequence, event_at(fetch, sequence) or '')
      end
    end
    pass_selection(fetch, fetch.selection.through)
  else
    return progress.position >= progress.last -- then there is nothing to compare
  end
  park_events(fetch, events)

  Batch.note_skipped(fetch.batch, progress.position - before - #events)
  if progress.position < progress.last then
    Batch.note_partly_parked(fetch.batch, #events)
  end
  return true
end
