-- The reference for the hash that a group has in each partition, which scripts call "state", and helpers for the fields
-- that are no plain numbers. Times are in ms unless noted. Processes of the last release use the same hash, so names
-- and formats must not change.
--
-- Progress. If the group has had the events 1 to 9, and only 7 is unfinished, position is 9 and the frontier 6. A replay can move position back:
--   position      sequence after which events are new to the group. The group exists in the partition if this field does
--   cursor        highest sequence that the group has had; above position after a replay
--   floor         last known frontier (committed offset), from which a destroyed Redis consumer group continues
--   missed        number of events that were removed before the group could read them
--
-- Lower bounds that save fetches a scan. Too early a time costs one scan, but too late a time leaves events waiting. So a script that makes
-- something due earlier must lower the bound:
--   waits         no retry is due before this time
--   lapses        no lease expires before this time. While events are parked (see below), it begins with PARKED_PREFIX
--   suspects      when a fetch next reports that there are possible poison messages (strikes.lua); NEVER if there are none
--   behind        1 if events may wait for others with the same key (fetch_keys.lua)
--
-- Configuration, in the texts that group_config.go makes:
--   id            ID of the group, which tells it from an earlier one with the same name. It can be missing
--   attempts      the largest number of attempts, with a + before it if the field "filter" is up to date. Older releases write no +
--   filter        digest of the filter, or '' if there is none; the stream's hash of all groups (groups.go) has the filter itself
--   fence         counts changes of the settings, seeks and replays. After each, a fetch must compare events with the
--                 filter again, or it could skip those that a wider filter selects (fetch_selected.lua)
--   ordered       1 if the events of the partition are in order, 'key' if those of each key are, 'max <n>' if n events of a key may be in flight, or 0
--   limits        store.Limits as JSON, or '' if there are none; scripts only pass it on
--   paused        the reason of a pause
--   paused_until  the end of the pause, in µs
--
-- While events are parked (lanes.lua):
--   ranks         what sorts a lane: 'sequence' or 'due'
--   sorted        while the lanes are built again, the sequence up to which they have the parked events
--   odd           1 if parked events get the extra one when the next fetch splits an odd number between them and new events
--
-- Maintenance:
--   sweep         when to look for Redis consumers that are gone
--   seen          when a process has last said that it runs consumers of the group; only the one in partition 0 counts
--   seeks_until   while a seek (a move of the position) takes several calls, the time until which fetches wait for its next one, in µs

local PARKED_PREFIX = 'parked ' -- older releases would deliver parked events too early. With this in place of a number, their fetch fails

-- is_paused takes the field paused_until or seeks_until, which may be missing.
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
