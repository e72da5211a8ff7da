-- Counts a group's expired leases, for describe_group.lua and count_expired.lua. A lease's pending entry is backdated
-- so that its idle time reaches TEN_YEARS when the lease expires (pending.lua), which lets XPENDING IDLE list exactly
-- the expired leases.
-- Includes: pending_rows.lua

-- count_expired counts from the entry ID "from" onwards. It returns the count, and the last sequence examined or 0 if
-- the count is complete.
local function count_expired(log, group, test_time, from)
  local MAX_COUNTED = 5 * PAGE -- per call, to avoid blocking the server
  local now, server_now = current_time(test_time)
  local rows = list_leases(log, group, TEN_YEARS + server_now - now, from, MAX_COUNTED)
  if #rows < MAX_COUNTED then
    return #rows, 0
  end
  return #rows, rows[#rows].sequence
end
