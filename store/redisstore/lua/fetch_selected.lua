-- The part of the fetch script that leases new events for a filtered group. Filters are evaluated in Go, so this takes
-- two calls. The first call replies "compare". The caller then reads the new events, applies the filter, and calls
-- again with the result in fetch.selection:
--
--   after, through   the range that was filtered: above "after", up to and including "through"
--   sequences        the matching events
--   gaps             the ranges that were missing from the log, as "first:last"
--   last, beginning  the sequence of the last event read (or 0), and that event's first bytes
--   fence            the group's fencing token as of the first call
--
-- The script leases the matching events and skips the others for good. Other processes can change the group between the
-- two calls, so always check is_selection_valid first. select.go builds the selection and must match this file, which
-- storetest's "filters" tests check. fetch_park_new.lua uses these functions too.
-- Includes: fetch_new.lua

local function needs_selection(fetch)
  return fetch.progress.has_filter or fetch.selection ~= nil
end

-- read_few_entries returns the entries after a sequence if they are few and small, which saves a round trip when the
-- group is keeping up. Otherwise the caller reads them itself, because that costs Redis less time.
local function read_few_entries(fetch, after)
  local max_entries, max_bytes = 4, 16384
  if fetch.progress.last - after > max_entries then
    return nil
  end
  local entries = call('XRANGE', fetch.log, format_integer(after + 1), format_integer(fetch.progress.last), 'COUNT', max_entries + 1)
  local bytes = 0
  for _, entry in ipairs(entries) do
    bytes = bytes + #entry[2][2]
  end
  if #entries > max_entries or bytes > max_bytes then -- another program may have added entries between ours
    return nil
  end
  return entries
end

-- is_selection_valid reports whether the selection still applies to the next new events. If it doesn't, the caller has
-- to make a new one.
local function is_selection_valid(fetch)
  local selection, progress = fetch.selection, fetch.progress
  if not selection or selection.fence ~= progress.fence then
    return false
  elseif #fetch.decisions.redeliveries > 0 then -- the selection's byte limit didn't allow for redeliveries
    return false
  elseif selection.through <= progress.position or selection.through > progress.last then
    return false
  end
  -- Another fetch may have advanced into the selected range since. That is harmless, unless those events were then
  -- replayed, because the filter doesn't apply to replayed events.
  local is_replaying = progress.position < progress.cursor
  local fits_position = selection.after == progress.position or (selection.after < progress.position and not is_replaying)
  if not fits_position then
    return false
  elseif selection.last == 0 then
    return true
  end
  -- After a failover, this server's log may contain different events from those that the caller read.
  local last_event = event_at(fetch, selection.last) or ''
  return string.sub(last_event, 1, #selection.beginning) == selection.beginning
end

-- advance_over_selection advances the position to "through", and counts the gaps that the caller found in the log up to
-- there.
local function advance_over_selection(fetch, through)
  for first, last in string.gmatch(fetch.selection.gaps, '(%d+):(%d+)') do
    count_gap(fetch, max(tonumber(first), fetch.progress.position + 1), min(tonumber(last), through))
  end
  Progress.advance(fetch, through)
end

-- choose_selected returns the selected events that this fetch will lease, and the new position.
local function choose_selected(fetch)
  local chosen, position = {}, fetch.progress.position
  for _, sequence in ipairs(fetch.selection.sequences) do
    if sequence > fetch.progress.position then
      if #chosen == fetch.batch.events_left then -- the batch is full, so leave the rest for the next fetch
        return chosen, position
      end
      position = sequence
      local key = fetch.progress.has_key_rule and key_at(fetch, sequence)
      if key then
        load_keys(fetch, {key})
      end
      if not key or Keys.take_new(fetch.keys, key, sequence) then
        chosen[#chosen + 1] = sequence
      else
        Batch.note_busy_key(fetch.batch)
      end
    end
  end
  return chosen, fetch.selection.through
end

-- lease_selected returns the count and the sequences of the events that it leased. The reply needs no payloads, because
-- the caller already read them to apply the filter.
local function lease_selected(fetch)
  local before = fetch.progress.position
  local chosen, through = choose_selected(fetch)
  local leased = {}
  for_each_page(chosen, function(page)
    local ids = lease_first_time(fetch, page)
    for _, id in ipairs(ids) do
      leased[#leased + 1] = sequence_of(id)
    end
    for _, sequence in ipairs(list_missing(page, ids)) do
      count_gap(fetch, sequence, sequence)
    end
  end)
  advance_over_selection(fetch, through)
  Batch.note_skipped(fetch.batch, through - before - #leased)
  return {count = #leased, sequences = leased}
end
