-- Names the Redis keys of a consumer group in one partition, and has helpers that reopen or forget its events. It
-- serves the administrative scripts, such as replay.lua and seek_group.lua, which get all these keys in KEYS. The order
-- in new_group must match groupKeys.own in keys.go.
--
-- Apart from the Redis pending list (pending.lua), a group knows about an unfinished event in several Redis keys. If you add such a key, add it to
-- groupKeys.own in keys.go, and to GROUP_KEYS, new_group and forget_all_pending here. It also shifts the KEYS of
-- read_request in fetch_state.lua. Each script that finishes events must remove them from it, as from "reasons".
-- settle.lua, list_pending.lua and other scripts get only the keys that their Go callers list by hand.
-- Includes: pending_rows.lua

local GROUP_KEYS = 9

-- new_group names the keys of a group, which begin at KEYS[first_key].
local function new_group(name, log, first_key)
  local state, reasons, dead, batches, strikes, last_leased, parked, members, turns = unpack(KEYS, first_key, first_key + GROUP_KEYS - 1)
  return {
    name = name,
    log = log,
    state = state,                        -- hash with progress and settings (group_state.lua)
    reasons = reasons,                    -- hash with the last error of each unfinished event
    dead = dead,                          -- sorted set of dead letters, by sequence (strikes.lua)
    batches = batches,                    -- hash of leased ranges that settle.lua may acknowledge without reading the pending list
    strikes = strikes,                    -- hash with how often the lease of an event has expired (strikes.lua)
    last_leased = last_leased,            -- hash with the events of each event key that may be unfinished (fetch_keys_stored.lua)
    lane_keys = {parked, members, turns}, -- the index of a large backlog of waiting events (lanes.lua)
  }
end

-- read_group is for a script whose KEYS are the partition's metadata hash, its log (a Redis stream), and the keys of one group.
-- groupKeys.all in keys.go lists them. read_group returns the group, and the key of the metadata.
local function read_group(name)
  return new_group(name, KEYS[2], 3), KEYS[1]
end

-- forget_failures removes the last errors and the strikes of events.
local function forget_failures(group, sequences)
  remove_fields(group.reasons, sequences)
  remove_fields(group.strikes, sequences)
end

-- forget_all_pending removes the keys that describe the pending list, after that was replaced.
local function forget_all_pending(group)
  call('UNLINK', group.reasons, group.batches, group.strikes, group.last_leased, unpack(group.lane_keys))
end

-- reopen_events makes events wait for delivery, due at once and without attempts. 'FORCE' adds those that are not in the pending list.
-- The caller must then call request_scan, or set the field "waits" as that does. Otherwise fetches may overlook the events.
local function reopen_events(group, sequences)
  for_each_page(sequences, function(page)
    set_pending(group.log, group.name, WAITING, page, AT_ONCE, 0, 'FORCE')
  end)
end

-- request_scan makes the next fetch look for due events. The field "waits" is the time before which fetches expect none.
local function request_scan(group)
  call('HSET', group.state, 'waits', AT_ONCE)
end

-- list_pending returns the first pending sequences of a range.
local function list_pending(group, first, last, count)
  return sequences_of(call('XPENDING', group.log, group.name, first, last, count))
end

-- list_range returns the sequences from first to last.
local function list_range(first, last)
  local sequences = {}
  for sequence = first, last do
    sequences[#sequences + 1] = sequence
  end
  return sequences
end
