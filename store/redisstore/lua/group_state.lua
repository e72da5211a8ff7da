-- Documents the hash that a group has in each partition, which scripts call "state", and has helpers for the fields
-- that aren't plain numbers. Times are in ms unless noted. The hash outlives an upgrade, so its names and formats must
-- not change.
--
-- Progress. If the group has reached event 9 and only 7 is unfinished, the position is 9 and the frontier is 6:
--   position      events after this sequence are new to the group; the group exists if this field does
--   cursor        the highest sequence that the group has reached; above position after a replay
--   floor         the last known frontier (committed offset), where a destroyed Redis consumer group resumes
--   missed        the number of events that were removed before the group read them
--
-- Bounds that let fetches skip a scan. A bound that is too early costs one scan, but one that is too late leaves events
-- waiting, so any script that makes something due earlier must lower the bound:
--   waits         no retry is due before this time
--   lapses        no lease expires before this time; starts with PARKED_PREFIX while events are parked
--   suspects      when a fetch should next report possible poison messages (strikes.lua); NEVER if there are none
--   behind        1 if events may be waiting for others with the same key (fetch_keys.lua)
--
-- Configuration, as formatted by group_config.go:
--   id            the group's ID, which distinguishes it from an earlier group with the same name; may be missing
--   attempts      the maximum attempts, which no script enforces, with a leading + if "filter" is current
--   filter        the filter's digest, or ''; the filter itself is in the stream's hash of groups (groups.go)
--   fence         a fencing token that changes with the settings, seeks and replays. A fetch must then reapply the
--                 filter, or it could skip events that a wider filter selects (fetch_selected.lua)
--   ordered       1 (whole partition), 'key' (per key), 'max <n>' (at most n in flight per key) or 0
--   limits        store.Limits as JSON, or ''; opaque to the scripts
--   paused        the reason for a pause
--   paused_until  the end of the pause, in µs
--
-- While events are parked (lanes.lua):
--   ranks         how each lane is sorted: 'sequence' or 'due'
--   sorted        during a rebuild of the lanes, the last sequence that was reindexed
--   odd           1 if parked rather than new events get the extra event when a fetch splits an odd batch size
--
-- Maintenance:
--   sweep         when to next remove unused Redis consumers
--   seen          when a process last reported running the group's consumers; only partition 0's value counts
--   seeks_until   during a seek that takes several calls, the time in µs until which fetches are paused
--   lock_token    the last holder of the partition's lock (lock_partition.lua)
--   locked_until  when that lock expires, in µs; missing once it has been released

local PARKED_PREFIX = 'parked '

-- is_paused takes the value of paused_until, seeks_until or locked_until, which may be missing.
local function is_paused(until_micros, now)
  return until_micros and now < floor(until_micros / 1000)
end

-- parse_lapses returns the time in the field lapses, and whether events are parked.
local function parse_lapses(field)
  local next_expiry = tonumber(field)
  if next_expiry then
    return next_expiry, false
  end
  return tonumber(string.sub(field, #PARKED_PREFIX + 1)), true
end

local function format_lapses(next_expiry, has_parked)
  return (has_parked and PARKED_PREFIX or '') .. format_integer(next_expiry)
end
