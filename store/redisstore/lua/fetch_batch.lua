-- The accounts of one run of the fetch script (fetch.lua): how much more it may lease, and what it reports besides the
-- leases. The phases read the table as fetch.batch, and only this file changes it. It does not call Redis.
--
-- fetch.lua puts the counts into the reply, where they become a store.FetchReport.

local Batch = {}

function Batch.new(max_events, max_bytes)
  return {
    events_left = max_events,
    bytes_left = max_bytes,
    missing = {},        -- sequences of pending events that the log no longer has; the fetch finishes them at its end
    skipped = 0,         -- events that the fetch has passed or finished without a lease
    missed = 0,          -- events that retention has removed before the group could read them
    deleted = 0,         -- events that were deleted outside Rheo
    stale = 0,           -- members of lanes whose event was no longer parked
    key_waits = false,   -- an event waits for its key, so the consumer must fetch again when it has finished one
    parked_so_far = 0,   -- the events that this fetch has parked, if it leaves others for the next fetch to park
    compare_after = nil, -- the position after which Rheo must compare events with the filter
  }
end

-- Batch.use_room notes that the fetch returns an event. The event that crosses max_bytes is still returned, so that a
-- large one cannot block the group. delivery/batch.go and PostgreSQL's fetched.sql have the same rule.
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
  batch.deleted = batch.deleted + 1 -- Trim keeps pending events and Erase finishes them, so it was somebody else
end

-- Batch.note_trimmed counts events that retention has removed, and those of them that the group has never had.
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
