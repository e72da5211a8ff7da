-- The part of the fetch script that handles new events when keys are served round-robin (fetch.round_robin). In log
-- order, a key with many events would starve the others. The fetch therefore "parks" new events in a queue per key
-- (lanes.lua), and fetch_turns.lua then leases a share of each queue. With a filter, only the matching events are
-- parked (fetch_selected.lua).
--
-- No later fetch revisits the events up to the position, so each of them must be parked, unless the filter rejects it
-- or it is missing from the log. TestEverybodyGetsATurn checks the shares, and storetest's model checks that nothing is
-- lost.
-- Includes: fetch_parking.lua, fetch_selected.lua

local function new_parked(sequence, event)
  return {sequence = sequence, lane = key_of(event) or NO_KEY, failures = 0, due = AT_ONCE}
end

-- read_new_to_park advances the position by about round_robin.new_events events, and returns them as input for
-- park_events.
local function read_new_to_park(fetch)
  local MAX_BYTES = 8 * 1024 * 1024 -- whole events are read, so this limits how long the server is blocked
  local STEP = 25                   -- events per read; small, so as not to overshoot MAX_BYTES by much
  local progress, events, bytes = fetch.progress, {}, 0
  local reads = math.ceil(min(fetch.round_robin.new_events, PAGE) / STEP)
  for _ = 1, reads do
    if progress.position >= progress.last or bytes > MAX_BYTES then
      break
    end
    local entries = read_next(fetch, STEP)
    for _, entry in ipairs(entries) do
      if move_before(fetch, entry[ID]) then -- false for an entry that Rheo didn't write
        local event = event_of(entry)
        Progress.advance(fetch, progress.position + 1)
        events[#events + 1] = new_parked(progress.position, event)
        bytes = bytes + #event
      end
    end
    if #entries < STEP then
      skip_gap(fetch, progress.last)
    end
  end
  return events
end

-- park_new parks the next new events. It returns false if the caller has to apply the filter to them first.
local function park_new(fetch)
  local progress, events = fetch.progress, {}
  skip_trimmed(fetch)
  local before = progress.position
  if not needs_selection(fetch) then
    events = read_new_to_park(fetch)
  elseif is_selection_valid(fetch) then
    -- If an event has left the log since it was filtered, '' stands in for it, and park_events reports it as missing.
    for _, sequence in ipairs(fetch.selection.sequences) do
      if sequence > before then
        events[#events + 1] = new_parked(sequence, event_at(fetch, sequence) or '')
      end
    end
    advance_over_selection(fetch, fetch.selection.through)
  else
    return progress.position >= progress.last -- at the end of the log, there is nothing to filter
  end
  park_events(fetch, events)

  Batch.note_skipped(fetch.batch, progress.position - before - #events)
  if progress.position < progress.last then
    Batch.note_partly_parked(fetch.batch, #events)
  end
  return true
end
