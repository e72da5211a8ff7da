-- The part of the fetch script (fetch.lua) that leases new events for a group with a filter. Filters are Go code, so that takes two calls. The first
-- replies "compare". Rheo then reads the new events, compares them with the filter, and calls again with fetch.selection:
--
--   after, through   it has compared the events above "after" and up to "through"
--   sequences        those that match
--   gaps             the ranges that the log lacks, as "first:last"
--   last, beginning  the sequence of the last event that it has read, or 0, and the first bytes of that event
--   fence            the group's field "fence" at the first call
--
-- The script leases the matching events and moves the position over the others, which the group never sees again. Other processes can change the
-- group between the two calls, so is_selection_valid must come first. select.go makes the selection, and must change with this file. The group
-- "filters" of package storetest checks both. fetch_park_new.lua checks and passes a selection with these functions, too.
-- Includes: fetch_new.lua

local function needs_selection(fetch)
  return fetch.progress.has_filter or fetch.selection ~= nil
end

-- read_few_entries returns the entries after a sequence if they are few and small, which saves a group that keeps up one
-- round trip. Rheo reads more or larger ones itself, because that takes Redis less time.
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

-- is_selection_valid returns whether the selection applies to the next new events. If not, Rheo must make a new one.
local function is_selection_valid(fetch)
  local selection, progress = fetch.selection, fetch.progress
  if not selection or selection.fence ~= progress.fence then
    return false
  elseif #fetch.decisions.redeliveries > 0 then -- they take a part of the batch's limit in bytes, and the selection was made for all of it
    return false
  elseif selection.through <= progress.position or selection.through > progress.last then
    return false
  end
  -- Another fetch may have passed some of the events meanwhile. That is fine, unless they were then replayed: the filter does not apply to those.
  local is_replaying = progress.position < progress.cursor
  local fits_position = selection.after == progress.position or (selection.after < progress.position and not is_replaying)
  if not fits_position then
    return false
  elseif selection.last == 0 then
    return true
  end
  -- After a failover, the log of this server can have other events than Rheo has read.
  local last_event = event_at(fetch, selection.last) or ''
  return string.sub(last_event, 1, #selection.beginning) == selection.beginning
end

-- pass_selection moves the position to a sequence of the selection, and counts the events that Rheo has not found in the log.
local function pass_selection(fetch, through)
  for first, last in string.gmatch(fetch.selection.gaps, '(%d+):(%d+)') do
    count_gap(fetch, max(tonumber(first), fetch.progress.position + 1), min(tonumber(last), through))
  end
  Progress.advance(fetch, through)
end

-- choose_selected returns the selected events that the fetch leases, and the new position.
local function choose_selected(fetch)
  local chosen, position = {}, fetch.progress.position
  for _, sequence in ipairs(fetch.selection.sequences) do
    if sequence > fetch.progress.position then
      if #chosen == fetch.batch.events_left then -- the batch is full, so the later events stay new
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

-- lease_selected returns the number and the sequences of the events that it has leased. The reply needs no payloads: Rheo has read them for the filter.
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
  pass_selection(fetch, through)
  Batch.note_skipped(fetch.batch, through - before - #leased)
  return {count = #leased, sequences = leased}
end
