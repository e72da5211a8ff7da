-- The last part of the fetch script (fetch.lua): it writes fetch.progress back to the group's hash, whose fields group_state.lua explains. Most
-- fetches find nothing, so it writes only the fields that have changed, in one command. Other phases add theirs with
-- change_field; only fetch_parking.lua also writes the hash itself.
--
-- Two fields are lower bounds that save later fetches a scan of the Redis pending list: no retry is due before
-- next_retry (stored as "waits"), and no lease expires before next_expiry ("lapses"). Too early a time costs one scan,
-- but too late a time leaves events waiting. So only a fetch that has dealt with all due events may call
-- postpone_scans. The model of package storetest finds an event that is left waiting.
-- Includes: fetch_due.lua

-- postpone_scans raises the bounds to a time before which nothing becomes due (find_quiet_time). scan says what this fetch has looked for:
-- 'all' (expired leases and retries), 'retries' or nil (neither). With is_ordered, the group handles the whole partition in order.
local function postpone_scans(fetch, scan)
  local progress = fetch.progress
  if progress.is_ordered or scan == 'all' then -- the fetch has looked at leases and retries, so one time serves for both
    progress.next_expiry = find_quiet_time(fetch, 'all')
    progress.next_retry = progress.next_expiry
  elseif scan == 'retries' then
    progress.next_retry = find_quiet_time(fetch, 'retries')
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
local function save_progress(fetch, has_leased, has_scanned)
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
  if progress.next_retry ~= tonumber(stored.waits) then
    change_field(fetch, 'waits', progress.next_retry)
  end
  local next_expiry = has_leased and min(progress.next_expiry, fetch.expires) or progress.next_expiry
  local lapses = format_lapses(next_expiry, fetch.lanes ~= nil) -- the field also says whether a large backlog is indexed by key (lanes.lua)
  if lapses ~= stored.lapses then
    change_field(fetch, 'lapses', lapses)
  end
  if progress.next_suspect_report ~= tonumber(stored.suspects or NEVER) then -- when to report possible poison messages (strikes.lua)
    change_field(fetch, 'suspects', progress.next_suspect_report)
  end
  if progress.next_cleanup <= fetch.now and (has_leased or has_scanned) then
    remove_gone_consumers(fetch)
    change_field(fetch, 'sweep', fetch.now + CLEANUP_INTERVAL)
  end

  local has_changed_events = has_leased or has_moved or #batch.dead + #batch.missing > 0 -- missing: pending, but no longer in the log
  if #progress.changes > 0 and has_changed_events then
    call('HSET', fetch.state, unpack(progress.changes))
  elseif #progress.changes > 0 then -- a server that is out of memory may refuse this first write, and the fetch can do without it
    redis.pcall('HSET', fetch.state, unpack(progress.changes))
  end
  if not has_leased then -- a fetch that only reads would also succeed on a master that a failover has made a replica
    require_master(fetch.state) -- fails there, because that server's log may lack events
  end
end
