-- The group's hash in one partition, as the fetch script (fetch.lua) sees it. The phases read it as fetch.progress, and
-- only this file changes that table. Most fetches find nothing, so save_progress writes only the fields that have
-- changed, in one command. fetch_parking.lua writes "ranks" and "sorted" itself, together with the lanes. Other scripts
-- use the same hash, so its formats (group_state.lua) must not change.
--
-- Two fields are lower bounds that save later fetches a scan of the Redis pending list: no retry is due before
-- next_retry (stored as "waits"), and no lease expires before next_expiry ("lapses"). Too early a time costs one scan,
-- but too late a time leaves events waiting. So only a fetch that has dealt with all due events may call
-- postpone_scans. The model of package storetest finds an event that is left waiting.
-- Includes: group_state.lua, pending_rows.lua

local Progress = {}

-- read_progress returns the bounds of the partition and the group's hash, or nil and an error reply.
local function read_progress(fetch)
  local high, first = unpack(call('HMGET', fetch.meta, 'high', 'first'))
  if not high then
    return nil, missing_key('LOSTMETA', fetch.meta)
  end
  local names = {
    'position', 'cursor', 'waits', 'lapses', 'ordered', 'sweep', 'suspects', 'behind', 'paused_until', 'id', 'attempts', 'filter', 'ranks', 'sorted',
    'odd', 'seeks_until', 'limits', 'fence',
  }
  local stored = {}
  for i, value in ipairs(call('HMGET', fetch.state, unpack(names))) do
    stored[names[i]] = value
  end
  if not stored.position then
    return nil, missing_key('LOSTGROUP', fetch.state)
  end
  if stored.id and stored.id ~= fetch.group_id then
    return nil, other_id(stored.id, fetch.state)
  end
  local next_expiry, had_parked = parse_lapses(stored.lapses)
  -- Older versions change a group without updating "filter". They write "attempts" without the +, which shows that the digest may be stale.
  local is_digest_current = string.sub(stored.attempts, 1, 1) == '+' and stored.filter ~= false
  local is_same_filter = stored.filter == fetch.filter_digest
  local orders_keys = stored.ordered == 'key'
  local max_per_key = orders_keys and 1 or tonumber(string.match(stored.ordered, '^max (%d+)$'))
  return {
    -- These stay as they are.
    stored = stored,                    -- the fields as text, or false; only for this file
    first = tonumber(first or 1),       -- first and last sequence of the partition
    last = tonumber(high),
    old_position = tonumber(stored.position),
    cursor = tonumber(stored.cursor),   -- the highest sequence that the group has had; above the position after a replay
    is_ordered = stored.ordered == '1', -- the whole partition is handled in order
    orders_keys = orders_keys,          -- the events of each key are handled in order
    max_per_key = max_per_key or NEVER, -- the cap on the leases of a key
    -- Without a key rule, the fetch does not read keys. After a cap was removed, events may still wait for theirs.
    has_key_rule = max_per_key ~= nil or stored.behind == '1',
    had_parked = had_parked,            -- events were parked when the fetch began
    lane_order = stored.ranks,          -- what sorts a lane: 'sequence' or 'due'; false if parking was only requested
    rebuilt_through = stored.sorted and tonumber(stored.sorted), -- how far an unfinished rebuild of the lanes has got
    lanes_get_extra = stored.odd == '1',                         -- see Progress.note_lanes_served
    next_suspect_report = tonumber(stored.suspects or NEVER),    -- when to tell a process of suspects, if there are any
    ordering = stored.ordered, limits = stored.limits,           -- as text, for the reply
    fence = tonumber(stored.fence or 0), -- counts changes of the settings, seeks and replays, which outdate a selection
    -- A seek that is under way pauses, too.
    is_paused = is_paused(stored.paused_until, fetch.now) or is_paused(stored.seeks_until, fetch.now),
    is_filter_confirmed = is_digest_current and is_same_filter,
    -- Another digest means that the process has cached an old filter. The fetch then asks for a selection, and Rheo first reloads the group.
    has_filter = fetch.knows_filter or (is_digest_current and not is_same_filter),

    -- These change.
    position = tonumber(stored.position),                     -- later events are new
    next_retry = tonumber(stored.waits),                      -- no retry is due before this time
    next_expiry = next_expiry,                                -- no lease expires before this time
    next_cleanup = tonumber(stored.sweep),                    -- when to remove the Redis consumers that are gone
    has_behind = stored.behind == '1',                        -- events may wait for their key without being parked
    changes = {},                                             -- further fields and values to write; see change_field
  }
end

local function change_field(fetch, field, value)
  local changes = fetch.progress.changes
  changes[#changes + 1] = field
  changes[#changes + 1] = value
end

-- Progress.advance moves the position. No later fetch sees the events up to it as new.
function Progress.advance(fetch, sequence)
  fetch.progress.position = sequence
end

-- Progress.note_finished saves the frontier (the committed offset) after the fetch has finished pending events.
function Progress.note_finished(fetch)
  change_field(fetch, 'floor', find_frontier(fetch.log, fetch.group, fetch.progress.position))
end

-- Progress.note_behind tells later fetches whether to look for unparked events that wait for their key.
function Progress.note_behind(fetch, has_any)
  change_field(fetch, 'behind', has_any and 1 or 0)
end

-- Progress.note_all_parked notes that no event waits for its key outside the lanes any more.
function Progress.note_all_parked(fetch)
  local progress = fetch.progress
  if progress.has_behind then
    progress.has_behind = false
    progress.next_cleanup = AT_ONCE -- the Redis consumers that have owned these events are empty now
    call('HDEL', fetch.state, 'behind')
  end
end

-- Lanes and new events split a batch. The extra event of an odd one goes to the other side once a side was served.

function Progress.note_lanes_served(fetch)
  if fetch.progress.lanes_get_extra then
    change_field(fetch, 'odd', 0)
  end
end

function Progress.note_new_served(fetch)
  if not fetch.progress.lanes_get_extra then
    change_field(fetch, 'odd', 1)
  end
end

-- Progress.postpone_scans raises the bounds to a time before which a scan finds nothing due. The scan is 'all' (expired
-- leases and retries) or 'retries'.
function Progress.postpone_scans(fetch, scan, quiet_until)
  fetch.progress.next_retry = quiet_until
  if scan == 'all' then
    fetch.progress.next_expiry = quiet_until
  end
end

-- remove_gone_consumers removes Redis consumers that are no longer used. They would pile up, because each process may have a name of its own.
-- Removing one without pending events is always safe: XCLAIM creates it again when it is needed.
local function remove_gone_consumers(fetch)
  local GONE_AFTER = 24 * 3600 * 1000 -- ms without any activity
  for _, fields in ipairs(call('XINFO', 'CONSUMERS', fetch.log, fetch.group)) do
    local consumer = {}
    for i = 1, #fields, 2 do
      consumer[fields[i]] = fields[i + 1]
    end
    local name = consumer.name
    local is_gone_process = consumer.idle > GONE_AFTER and name ~= WAITING and name ~= SUSPECT -- these two own events that wait (pending.lua)
    local is_for_one_key = is_behind(name) -- there can be one for each event key, so these need not be idle
    if consumer.pending == 0 and (is_gone_process or is_for_one_key) then
      call('XGROUP', 'DELCONSUMER', fetch.log, fetch.group, name)
    end
  end
end

-- save_progress writes the hash. After a replay from 100 back to 40, the position is 40 and the cursor stays 100.
-- next_parked is when a parked event may be due, or nil without lanes. Scans do not see those, so it replaces next_retry.
local function save_progress(fetch, has_leased, has_scanned, next_parked, next_suspect_report)
  local CLEANUP_INTERVAL = 3600 * 1000 -- ms between searches for Redis consumers that are gone
  local batch, progress, stored = fetch.batch, fetch.progress, fetch.progress.stored

  local has_moved = progress.position ~= progress.old_position
  if has_moved then
    set_position(fetch.log, fetch.group, progress.position)
    change_field(fetch, 'position', progress.position)
    if progress.position > progress.cursor then
      change_field(fetch, 'cursor', progress.position)
    end
  end
  local missed = batch.missed + batch.deleted -- events that were trimmed or deleted before the group could read them
  if missed > 0 then
    change_field(fetch, 'missed', missed + tonumber(call('HGET', fetch.state, 'missed') or 0))
  end
  local next_retry = next_parked or progress.next_retry
  if next_retry ~= tonumber(stored.waits) then
    change_field(fetch, 'waits', next_retry)
  end
  local next_expiry = has_leased and min(progress.next_expiry, fetch.expires) or progress.next_expiry
  local lapses = format_lapses(next_expiry, fetch.lanes ~= nil) -- the field also says whether a large backlog is indexed by key (lanes.lua)
  if lapses ~= stored.lapses then
    change_field(fetch, 'lapses', lapses)
  end
  if next_suspect_report ~= progress.next_suspect_report then
    change_field(fetch, 'suspects', next_suspect_report)
  end
  if progress.next_cleanup <= fetch.now and (has_leased or has_scanned) then
    remove_gone_consumers(fetch)
    change_field(fetch, 'sweep', fetch.now + CLEANUP_INTERVAL)
  end

  local has_changed_events = has_leased or has_moved or #fetch.decisions.dead + #batch.missing > 0 -- missing: pending, but no longer in the log
  if #progress.changes > 0 and has_changed_events then
    call('HSET', fetch.state, unpack(progress.changes))
  elseif #progress.changes > 0 then -- a server that is out of memory may refuse this first write, and the fetch can do without it
    redis.pcall('HSET', fetch.state, unpack(progress.changes))
  end
  if not has_leased then -- a fetch that only reads would also succeed on a master that a failover has made a replica
    require_master(fetch.state) -- fails there, because that server's log may lack events
  end
end
