-- The bookkeeping of one fetch: how much more it may lease, and the counts that end up in store.FetchReport. Other
-- files read this table as fetch.batch, but only this file changes it. Nothing here calls Redis.

local Batch = {}

function Batch.new(max_events, max_bytes)
  return {
    events_left = max_events,
    bytes_left = max_bytes,
    missing = {},        -- pending sequences that are no longer in the log; tidy_up finishes them
    skipped = 0,         -- events that the fetch skipped or finished without leasing them
    missed = 0,          -- events that retention removed before the group read them
    deleted = 0,         -- events that were deleted outside Rheo
    stale = 0,           -- outdated entries found in the index of waiting events (lanes.lua)
    key_waits = false,   -- an event is waiting for its key, so the consumer must fetch again after settling one
    parked_so_far = 0,   -- waiting events that this fetch indexed, if more are left (fetch_parking.lua)
    compare_after = nil, -- the caller must apply the filter to the events after this sequence
  }
end

-- Batch.use_room counts an event against the batch's limits. The event that exceeds max_bytes is still returned, so
-- that a large event can't block the group. delivery/batch.go and PostgreSQL's fetched.sql follow the same rule.
function Batch.use_room(batch, event)
  batch.bytes_left = batch.bytes_left - #event
  batch.events_left = batch.bytes_left > 0 and batch.events_left - 1 or 0
end

function Batch.limit_room(batch, max_events)
  batch.events_left = min(batch.events_left, max_events)
end

function Batch.note_missing(batch, sequence)
  batch.missing[#batch.missing + 1] = sequence
  batch.skipped = batch.skipped + 1
  batch.deleted = batch.deleted + 1 -- Trim retains pending events and Erase finishes them, so Rheo didn't delete it
end

-- Batch.note_trimmed counts events that retention removed. missed is how many of them the group had never reached.
function Batch.note_trimmed(batch, count, missed)
  batch.skipped = batch.skipped + count
  batch.missed = missed
end

function Batch.note_skipped(batch, count)
  batch.skipped = batch.skipped + count
end

function Batch.note_deleted(batch, count)
  batch.deleted = batch.deleted + count
end

function Batch.note_stale_member(batch)
  batch.stale = batch.stale + 1
end

function Batch.note_busy_key(batch)
  batch.key_waits = true
end

function Batch.note_partly_parked(batch, count)
  batch.parked_so_far = count
end

function Batch.ask_for_selection(batch, position)
  batch.compare_after = position
end
