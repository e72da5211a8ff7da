-- Names a group's Redis keys in one partition, and has helpers that reopen or forget its events. It serves the
-- administrative scripts, such as replay.lua and seek_group.lua, which receive all these keys in the order of
-- groupKeys.own in keys.go.
--
-- Besides the pending list, several of these keys hold data about unfinished events. If you add such a key:
--   - Add it to groupKeys.own, and here to GROUP_KEYS, new_group and forget_all_pending.
--   - Shift the KEYS in read_request (fetch_state.lua).
--   - Remove events from it in every script that finishes them, as is done for "reasons".
--   - Pass it to settle.lua, list_pending.lua and similar scripts, whose Go callers list their keys individually.
-- Includes: pending_rows.lua

local GROUP_KEYS = 9

-- new_group names a group's keys, which start at KEYS[first_key].
local function new_group(name, log, first_key)
  local state, reasons, dead, batches, strikes, last_leased, parked, members, turns = unpack(KEYS, first_key, first_key + GROUP_KEYS - 1)
  return {
    name = name,
    log = log,
    state = state,                        -- hash: progress and settings (group_state.lua)
    reasons = reasons,                    -- hash: the last error of each unfinished event
    dead = dead,                          -- sorted set: dead letters by sequence (strikes.lua)
    batches = batches,                    -- hash: leased ranges that settle.lua may acknowledge unchecked
    strikes = strikes,                    -- hash: how often each event's lease has expired (strikes.lua)
    last_leased = last_leased,            -- hash: each event key's recently leased events (fetch_keys_stored.lua)
    lane_keys = {parked, members, turns}, -- the index of parked events (lanes.lua)
  }
end

-- read_group returns the group and the metadata key, for a script whose KEYS are groupKeys.all from keys.go: the
-- metadata, the log, and one group's keys.
local function read_group(name)
  return new_group(name, KEYS[2], 3), KEYS[1]
end

local function forget_failures(group, sequences)
  remove_fields(group.reasons, sequences)
  remove_fields(group.strikes, sequences)
end

-- forget_all_pending removes the keys that describe the pending list. Call it after replacing that list.
local function forget_all_pending(group)
  call('UNLINK', group.reasons, group.batches, group.strikes, group.last_leased, unpack(group.lane_keys))
end

-- reopen_events makes events pending and due at once, with their attempts reset. The caller must then reset the field
-- "waits" (request_scan), or fetches may overlook the events.
local function reopen_events(group, sequences)
  for_each_page(sequences, function(page)
    set_pending(group.log, group.name, WAITING, page, AT_ONCE, 0, 'FORCE')
  end)
end

-- request_scan makes the next fetch scan for due events, by resetting the time before which fetches expect none.
local function request_scan(group)
  call('HSET', group.state, 'waits', AT_ONCE)
end

-- list_pending returns up to count pending sequences in a range.
local function list_pending(group, first, last, count)
  return sequences_of(call('XPENDING', group.log, group.name, first, last, count))
end

local function list_range(first, last)
  local sequences = {}
  for sequence = first, last do
    sequences[#sequences + 1] = sequence
  end
  return sequences
end
