-- Continues counting a group's expired leases where describe_group.lua stopped. To avoid blocking the server, each call
-- counts only a few thousand, and describe.go repeats it. Read-only.
-- KEYS: log
-- ARGV: group, test clock, the sequence to continue after
-- Returns the count, and the last sequence examined or 0 if the count is complete.
-- Includes: expired.lua
local log = KEYS[1]
local group, test_time, after = unpack(ARGV)
return {count_expired(log, group, test_time, '(' .. after)}
