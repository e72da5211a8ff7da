-- Atomically leases events from one partition to a consumer. The script first takes pending events whose retry is due
-- or whose lease has expired, and then new events from the log. The function run, at the end, calls these phases:
--
--   choose_pending    picks the events to redeliver (fetch_due, fetch_due_keys, fetch_parking, fetch_turns)
--   write_pending     leases or dead-letters them (fetch_write)
--   report_suspects   or, on request, lease_suspect (fetch_suspects)
--   lease_new         adds new events to the batch (fetch_new, fetch_selected)
--   tidy_up           saves the per-key state (fetch_keys_stored, fetch_parking)
--   save_progress     writes the group's hash (fetch_progress)
--
-- The order matters, because a new event must not overtake a due one, and save_progress writes what the other phases
-- recorded. The table "fetch" is the request (fetch_state.lua), to which run adds the mutable state. Each part of that
-- state is changed only by the file that creates it.
--
-- When many events are waiting, they are "parked" in a queue per key, called a lane (lanes.lua). A fetch with
-- wants_suspect leases one suspect (a possible poison message) and nothing else. Otherwise, three settings determine
-- the path:
--
--   progress.is_ordered    the whole partition is handled in order
--   progress.has_key_rule  events may have to wait for others with the same key
--   fetch.round_robin      keys take turns because of a per-key rate limit, so new events are parked too
--
-- The reply is a list of names and values, which fetchReply in fetch_reply.go documents and must match. Its lists are
-- flat, because a table per event would cost the server more than all its other work on the event. In a filtered group,
-- the value "compare" asks the caller to apply the filter and call again.
--
-- The delivery rules are the same as package ledger's, which TestConformance checks. If you add a reason to deliver an
-- event, also add it to may_fetch.lua and find_due.lua, which consumers use to skip fetches.
-- Includes: fetch_due_keys.lua, fetch_park_new.lua, fetch_turns.lua, fetch_suspects.lua, fetch_progress.lua

-- choose_pending returns which pending rows it scanned ('all', 'retries' or nil), and whether it dealt with every due
-- event.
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
    if not is_parked then -- lease nothing until the new events are filtered, so that their keys get a share too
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

  -- A filtered fetch takes two calls, and the first has already leased the parked events' share of the batch.
  local were_lanes_served = fetch.selection and not fetch.round_robin
  if fetch.lanes and took_all and not fetch.wants_suspect and not were_lanes_served then
    take_from_lanes(fetch)
  end
  return scan, took_all
end

local function may_lease_new(fetch, took_all)
  local progress = fetch.progress
  if fetch.wants_suspect or fetch.batch.events_left <= 0 then
    return false
  elseif fetch.round_robin and not progress.is_ordered then
    return false -- park_new has moved the new events into the lanes
  elseif not took_all and (progress.is_ordered or progress.has_key_rule) then
    return false -- a new event could overtake one that is due
  end
  -- Even at the end of the log, lease_new may have to restore the position after a replay.
  return progress.position < progress.last or progress.position < progress.cursor
end

-- lease_new returns a table with count, and with either sequences or, for a contiguous range, first. The table also
-- contains the events, unless the caller has already read them to apply the filter.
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
    -- The group was set to start beyond the end of the log, and a replay has just finished. Return to that start.
    Progress.advance(fetch, progress.cursor)
  end
  return new
end

-- save_batches records the range of new events that this fetch leased, so that settle.lua can acknowledge them without
-- checking each lease. It also drops the ranges of earlier fetches whose leases have expired.
local function save_batches(fetch, new)
  for token in pairs(fetch.decisions.ended_tokens) do
    call('HDEL', fetch.batches, format_integer(token))
  end
  if new.count > 1 and new.first then
    local last = new.first + new.count - 1
    call('HSET', fetch.batches, format_integer(fetch.token), format_integer(new.first) .. ':' .. format_integer(last))
  end
end

-- tidy_up returns the earliest time at which a parked event may be due, or nil if nothing was parked.
local function tidy_up(fetch, new)
  local batch = fetch.batch
  save_batches(fetch, new)
  save_leased(fetch, Keys.list_leased(fetch.keys))
  local behind = Keys.list_behind(fetch.keys)
  local next_parked
  if fetch.lanes then
    next_parked = finish_parking(fetch, behind, new.count > 0) -- may add to batch.missing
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

-- new_reply flattens parts into a list of names and values, omitting values that are nil, false, 0 or empty.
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
  if progress.is_paused or progress.is_locked then
    return new_reply(fetch, {locked = progress.is_locked})
  end
  load_lanes(fetch)
  local only_parks = fetch.round_robin and fetch.round_robin.per_key == 0
  fetch.batch = Batch.new(only_parks and 0 or fetch.max_events, fetch.max_bytes)
  fetch.decisions = Decisions.new()
  fetch.keys = Keys.new(progress.orders_keys, progress.max_per_key)
  if progress.has_key_rule then
    fetch.first_unparked = find_first_unparked(fetch)
  end
  if progress.is_ordered and has_valid_lease(fetch) then -- an ordered partition serves one fetch at a time
    return new_reply(fetch, {})
  end

  local scan, took_all = choose_pending(fetch)
  local dead, again = write_pending(fetch) -- the new dead letters and the redeliveries
  local suspect_due, next_suspect_report = false, nil
  if fetch.wants_suspect then
    again, next_suspect_report = lease_suspect(fetch)
  else
    suspect_due, next_suspect_report = report_suspects(fetch)
  end
  local new = may_lease_new(fetch, took_all) and lease_new(fetch) or {count = 0}

  local has_leased = #again + new.count > 0
  local has_only_skipped = not has_leased and progress.position ~= progress.old_position
  if has_only_skipped and call('EXISTS', fetch.log) == 0 then -- the log is gone, so don't save the position
    return missing_key('LOSTLOG', fetch.log)
  end

  local next_parked = tidy_up(fetch, new)
  local covered = progress.is_ordered and 'all' or scan -- take_in_order examined both leases and retries
  if took_all and covered then -- later fetches needn't scan the pending list until something is due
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
