-- The fetch script leases events of one partition to a consumer, in one atomic step. It first takes pending events
-- whose retry is due or whose lease has expired, and then new events from the log. The function run, at the end, calls
-- the phases in their order:
--
--   1. choose_pending    decides which pending events to redeliver   fetch_due.lua, fetch_due_keys.lua, fetch_parking.lua, fetch_turns.lua
--   2. write_pending     leases them, and writes dead letters        fetch_write.lua
--   3. report_suspects   or lease_suspect, if the fetch wants one    fetch_suspects.lua
--   4. lease_new         fills the batch with new events             fetch_new.lua, fetch_selected.lua
--   5. tidy_up           saves which keys are leased or must wait    fetch_keys_stored.lua, fetch_parking.lua
--   6. save_progress     writes the group's hash                     fetch_progress.lua
--
-- "fetch" is the request (fetch_state.lua), to which run adds the state. Each part of that is changed only by the file
-- that creates it. A fetch with wants_suspect leases one suspect and nothing else. In a group with a filter, the reply
-- "compare" asks Rheo for a selection.
--
-- Three settings choose the path. progress.is_ordered: the whole partition is handled in order. progress.has_key_rule:
-- events may have to wait for others of their key. fetch.round_robin: keys are served in turn, for a rate limit per
-- key, so new events are parked, too (fetch_park_new.lua).
--
-- The reply is a list of names and values. The type fetchReply in fetch_reply.go explains each, and must change with it.
-- Its lists are flat, because a table for each event would cost the server more than everything else that it does for it.
--
-- Keep the order of the phases: a new event must not overtake a due one, and save_progress writes what all others have noted. The rules of delivery
-- are those of package ledger, and TestConformance compares the two.
-- A new reason to deliver an event must also go into may_fetch.lua and find_due.lua, by which consumers skip fetches.
-- Includes: fetch_due_keys.lua, fetch_park_new.lua, fetch_turns.lua, fetch_suspects.lua, fetch_progress.lua

-- choose_pending returns what it has scanned of the pending list ('all', only 'retries', or nil), and whether it has dealt with all due events.
local function choose_pending(fetch)
  local batch, progress = fetch.batch, fetch.progress
  if progress.is_ordered then
    if fetch.lanes then
      unpark_first(fetch)
    end
    return nil, take_in_order(fetch)
  end

  if fetch.lanes or needs_lanes(fetch) then
    begin_parking(fetch)
  end
  if fetch.round_robin and progress.position < progress.last and not fetch.must_park_more then
    local is_parked = park_new(fetch)
    if not is_parked then -- nothing is leased until Rheo has sent a selection, so that new keys get their turn, too
      Batch.limit_room(batch, 0)
      Batch.ask_for_selection(batch, progress.position)
    end
  end

  local scan, took_all = choose_scan(fetch), true
  if progress.has_key_rule then
    took_all = take_due_by_key(fetch, scan)
  elseif scan then
    took_all = take_due_events(fetch, scan, take_event)
  end

  local were_lanes_served = fetch.selection and not fetch.round_robin -- by the call that asked for the selection
  if fetch.lanes and took_all and not fetch.wants_suspect and not were_lanes_served then
    take_from_lanes(fetch)
  end
  return scan, took_all
end

-- may_lease_new returns whether new events may follow the redeliveries.
local function may_lease_new(fetch, took_all)
  local progress = fetch.progress
  if fetch.wants_suspect or fetch.batch.events_left <= 0 then
    return false
  elseif fetch.round_robin and not progress.is_ordered then
    return false -- park_new has put them into the lanes
  elseif not took_all and (progress.is_ordered or progress.has_key_rule) then
    return false -- they could overtake an event that is due
  end
  return progress.position < progress.last or progress.position < progress.cursor -- see the end of lease_new for the cursor
end

-- lease_new returns a table: count, and either sequences or, for a range from the log, first. Without a selection, it has the events, too.
local function lease_new(fetch)
  local progress, new = fetch.progress, {count = 0}
  skip_trimmed(fetch)
  if not needs_selection(fetch) then
    new = lease_from_log(fetch)
  elseif is_selection_valid(fetch) then
    new = lease_selected(fetch)
  elseif progress.position < progress.last then
    Batch.ask_for_selection(fetch.batch, progress.position)
  end
  if progress.position == progress.last and progress.cursor > progress.last then
    Progress.advance(fetch, progress.cursor) -- a replay has ended, in a group that begins after an event that does not exist yet
  end
  return new
end

-- save_batches updates the hash of untouched batches: fencing token of a fetch → its range of new events, for as long as none of their leases has
-- changed. settle.lua acknowledges these without checking each lease.
local function save_batches(fetch, new)
  for token in pairs(fetch.decisions.ended_tokens) do
    call('HDEL', fetch.batches, format_integer(token))
  end
  if new.count > 1 and new.first then
    local last = new.first + new.count - 1
    call('HSET', fetch.batches, format_integer(fetch.token), format_integer(new.first) .. ':' .. format_integer(last))
  end
end

-- tidy_up returns when the next fetch may find a parked event, or nil if the fetch had no lanes.
local function tidy_up(fetch, new)
  local batch = fetch.batch
  save_batches(fetch, new)
  save_leased(fetch, Keys.list_leased(fetch.keys))
  local behind = Keys.list_behind(fetch.keys)
  local next_parked
  if fetch.lanes then
    next_parked = finish_parking(fetch, behind, new.count > 0) -- it can add to batch.missing
  else
    save_behind(fetch, behind)
  end
  if #batch.missing > 0 then
    finish_events(fetch, batch.missing, {})
  end
  if fetch.lanes then
    end_parking(fetch)
  end
  return next_parked
end

-- new_reply flattens parts, with the log's last sequence and the group's position and limits. It leaves out what is nil, false, 0 or empty.
local function new_reply(fetch, parts)
  parts.last = fetch.progress.last
  parts.position = fetch.progress.position
  parts.limits = fetch.progress.limits
  local reply = {}
  for name, value in pairs(parts) do
    local is_empty = not value or value == 0 or value == '' or (type(value) == 'table' and #value == 0)
    if not is_empty then
      reply[#reply + 1] = name
      reply[#reply + 1] = value
    end
  end
  return reply
end

local function run(fetch)
  local progress, failure = read_progress(fetch)
  if failure then
    return failure
  end
  fetch.progress = progress
  if progress.is_paused then
    return new_reply(fetch, {})
  end
  load_lanes(fetch)
  local only_parks = fetch.round_robin and fetch.round_robin.per_key == 0
  fetch.batch = Batch.new(only_parks and 0 or fetch.max_events, fetch.max_bytes)
  fetch.decisions = Decisions.new()
  fetch.keys = Keys.new(progress.orders_keys, progress.max_per_key)
  if progress.has_key_rule then
    fetch.first_unparked = find_first_unparked(fetch) -- all earlier events are finished or parked
  end
  if progress.is_ordered and has_valid_lease(fetch) then -- an ordered partition is leased to one fetch at a time
    return new_reply(fetch, {})
  end

  local scan, took_all = choose_pending(fetch)
  local dead, again = write_pending(fetch) -- the new dead letters, and the redeliveries
  local suspect_due, next_suspect_report = false, nil
  if fetch.wants_suspect then
    again, next_suspect_report = lease_suspect(fetch)
  else
    suspect_due, next_suspect_report = report_suspects(fetch)
  end
  local new = may_lease_new(fetch, took_all) and lease_new(fetch) or {count = 0}

  local has_leased = #again + new.count > 0
  local has_only_skipped = not has_leased and progress.position ~= progress.old_position
  if has_only_skipped and call('EXISTS', fetch.log) == 0 then -- the whole log is gone, so the position must not be saved
    return missing_key('LOSTLOG', fetch.log)
  end

  local next_parked = tidy_up(fetch, new)
  local covered = progress.is_ordered and 'all' or scan -- take_in_order has looked at leases and retries
  if took_all and covered then -- later fetches need not scan the pending list until something is due
    Progress.postpone_scans(fetch, covered, find_quiet_time(fetch, covered))
  end
  save_progress(fetch, has_leased, scan ~= nil, next_parked, next_suspect_report)

  local batch = fetch.batch
  return new_reply(fetch, {
    expires = has_leased and fetch.expires, ordering = has_leased and progress.ordering,
    again = again, dead = dead, new = new.events, first = new.first, sequences = new.sequences,
    suspect_due = suspect_due, key_waits = batch.key_waits, parked_so_far = batch.parked_so_far,
    skipped = batch.skipped + batch.stale, missed = batch.missed + batch.deleted, deleted = batch.deleted,
    compare = batch.compare_after and {batch.compare_after, progress.cursor, progress.is_filter_confirmed and 1 or 0, progress.fence},
    entries = batch.compare_after and read_few_entries(fetch, batch.compare_after),
  })
end

return run(read_request())
