-- The fetch script's view of the group's hash (group_state.lua). Other files read it as fetch.progress, but only this
-- file changes that table. Most fetches find nothing, so save_progress writes only the changed fields, in one command.
-- The exceptions are "ranks" and "sorted", which fetch_parking.lua writes along with the lanes.
--
-- Two lower bounds let fetches skip scanning the pending list: no retry is due before next_retry (stored as "waits"),
-- and no lease expires before next_expiry ("lapses"). A bound that is too early costs one scan, but one that is too
-- late leaves events waiting. Only a fetch that dealt with every due event may therefore call postpone_scans.
-- storetest's model detects events that are left waiting.
-- Includes: group_state.lua, pending_rows.lua

local Progress = {}

-- read_progress returns the partition's bounds together with the group's state, or nil and an error reply.
local function read_progress(fetch)
  local high, first = unpack(call('HMGET', fetch.meta, 'high', 'first'))
  if not high then
    return nil, missing_key('LOSTMETA', fetch.meta)
  end
  local names = {
    'position', 'cursor', 'waits', 'lapses', 'ordered', 'sweep', 'suspects', 'behind', 'paused_until', 'id', 'attempts', 'filter', 'ranks', 'sorted',
    'odd', 'seeks_until', 'limits', 'fence', 'locked_until',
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
  -- Older releases reconfigured a group without updating "filter". They also wrote "attempts" without the leading +,
  -- which reveals that the digest may be stale.
  local is_digest_current = string.sub(stored.attempts, 1, 1) == '+' and stored.filter ~= false
  local is_same_filter = stored.filter == fetch.filter_digest
  local orders_keys = stored.ordered == 'key'
  local max_per_key = orders_keys and 1 or tonumber(string.match(stored.ordered, '^max (%d+)$'))
  return {
    -- Read-only fields.
    stored = stored,                    -- the raw fields (false if missing); private to this file
    first = tonumber(first or 1),       -- the partition's first and last sequence
    last = tonumber(high),
    old_position = tonumber(stored.position),
    cursor = tonumber(stored.cursor),   -- the highest sequence reached; above position after a replay
    is_ordered = stored.ordered == '1', -- the whole partition is handled in order
    orders_keys = orders_keys,          -- each key's events are handled in order
    max_per_key = max_per_key or NEVER, -- the most leases that one key may have
    -- Without per-key ordering or a cap, the fetch doesn't read keys at all, unless events are still waiting for their
    -- key because a cap was removed.
    has_key_rule = max_per_key ~= nil or stored.behind == '1',
    had_parked = had_parked,            -- the waiting events were indexed (lanes.lua) when the fetch started
    lane_order = stored.ranks,          -- the index's sort order: 'sequence', 'due', or false if not built yet
    rebuilt_through = stored.sorted and tonumber(stored.sorted), -- how far an index rebuild has got
    lanes_get_extra = stored.odd == '1',                         -- see Progress.note_lanes_served
    next_suspect_report = tonumber(stored.suspects or NEVER),    -- when to next report poison messages
    ordering = stored.ordered, limits = stored.limits,           -- unparsed, for the reply
    fence = tonumber(stored.fence or 0), -- changes on reconfiguration, seek or replay, to force refiltering
    -- A seek in progress also pauses the group.
    is_paused = is_paused(stored.paused_until, fetch.now) or is_paused(stored.seeks_until, fetch.now),
    is_locked = is_paused(stored.locked_until, fetch.now),
    is_filter_confirmed = is_digest_current and is_same_filter,
    -- A different digest means that the process has cached an outdated filter. The fetch then asks the caller to filter
    -- the events, which makes it reload the group.
    has_filter = fetch.knows_filter or (is_digest_current and not is_same_filter),

    -- Mutable fields.
    position = tonumber(stored.position),                     -- events after this sequence are new
    next_retry = tonumber(stored.waits),                      -- no retry is due before this time
    next_expiry = next_expiry,                                -- no lease expires before this time
    next_cleanup = tonumber(stored.sweep),                    -- when to next remove unused Redis consumers
    has_behind = stored.behind == '1',                        -- unparked events may be waiting for their key
    changes = {},                                             -- other fields to save; see change_field
  }
end

local function change_field(fetch, field, value)
  local changes = fetch.progress.changes
  changes[#changes + 1] = field
  changes[#changes + 1] = value
end

-- Progress.advance moves the position to sequence. No later fetch treats the events up to there as new.
function Progress.advance(fetch, sequence)
  fetch.progress.position = sequence
end

-- Progress.note_finished updates the committed offset after the fetch has finished pending events.
function Progress.note_finished(fetch)
  change_field(fetch, 'floor', find_frontier(fetch.log, fetch.group, fetch.progress.position))
end

-- Progress.note_behind tells later fetches whether to look for unparked events that are waiting for their key.
function Progress.note_behind(fetch, has_any)
  change_field(fetch, 'behind', has_any and 1 or 0)
end

-- Progress.note_all_parked records that all events that are waiting for their key have moved to the index (lanes.lua).
function Progress.note_all_parked(fetch)
  local progress = fetch.progress
  if progress.has_behind then
    progress.has_behind = false
    progress.next_cleanup = AT_ONCE -- the per-key Redis consumers that owned those events are now empty
    call('HDEL', fetch.state, 'behind')
  end
end

-- The indexed backlog (lanes.lua) and new events each get half of a batch. If the batch size is odd, the extra event
-- goes to the side that wasn't served last.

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

-- Progress.postpone_scans raises the lower bounds to quiet_until. A scan of 'all' covered both expired leases and
-- retries, whereas 'retries' says nothing about leases.
function Progress.postpone_scans(fetch, scan, quiet_until)
  fetch.progress.next_retry = quiet_until
  if scan == 'all' then
    fetch.progress.next_expiry = quiet_until
  end
end

-- remove_gone_consumers deletes unused Redis consumers, which would pile up because each process may have its own name.
-- Deleting a consumer without pending events is always safe, since XCLAIM recreates it on demand.
local function remove_gone_consumers(fetch)
  local GONE_AFTER = 24 * 3600 * 1000 -- ms of inactivity
  for _, fields in ipairs(call('XINFO', 'CONSUMERS', fetch.log, fetch.group)) do
    local consumer = {}
    for i = 1, #fields, 2 do
      consumer[fields[i]] = fields[i + 1]
    end
    local name = consumer.name
    -- WAITING and SUSPECT are permanent owners rather than processes (pending.lua).
    local is_gone_process = consumer.idle > GONE_AFTER and name ~= WAITING and name ~= SUSPECT
    local is_for_one_key = is_behind(name) -- there can be one per event key, so don't wait for these to be idle
    if consumer.pending == 0 and (is_gone_process or is_for_one_key) then
      call('XGROUP', 'DELCONSUMER', fetch.log, fetch.group, name)
    end
  end
end

-- save_progress writes the group's hash. next_parked is the earliest due time in the index of waiting events
-- (lanes.lua), or nil without an index. It overrides next_retry, because scans don't see indexed events.
local function save_progress(fetch, has_leased, has_scanned, next_parked, next_suspect_report)
  local CLEANUP_INTERVAL = 3600 * 1000 -- ms between calls of remove_gone_consumers
  local batch, progress, stored = fetch.batch, fetch.progress, fetch.progress.stored

  local has_moved = progress.position ~= progress.old_position
  if has_moved then
    set_position(fetch.log, fetch.group, progress.position)
    change_field(fetch, 'position', progress.position)
    if progress.position > progress.cursor then
      change_field(fetch, 'cursor', progress.position)
    end
  end
  local missed = batch.missed + batch.deleted -- events that were trimmed or deleted before the group read them
  if missed > 0 then
    change_field(fetch, 'missed', missed + tonumber(call('HGET', fetch.state, 'missed') or 0))
  end
  local next_retry = next_parked or progress.next_retry
  if next_retry ~= tonumber(stored.waits) then
    change_field(fetch, 'waits', next_retry)
  end
  local next_expiry = has_leased and min(progress.next_expiry, fetch.expires) or progress.next_expiry
  local lapses = format_lapses(next_expiry, fetch.lanes ~= nil) -- the field also flags that events are parked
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

  local has_changed_events = has_leased or has_moved or #fetch.decisions.dead + #batch.missing > 0
  if #progress.changes > 0 and has_changed_events then
    call('HSET', fetch.state, unpack(progress.changes))
  elseif #progress.changes > 0 then -- an out-of-memory server may refuse this write, but the fetch can do without it
    redis.pcall('HSET', fetch.state, unpack(progress.changes))
  end
  -- A fetch that only reads would also succeed on a master that a failover has demoted. Make it fail there, because
  -- that server's log may be missing events.
  if not has_leased then
    require_master(fetch.state)
  end
end
