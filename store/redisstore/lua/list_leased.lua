-- Lists the events that one fetch leased in a partition, so that they can be released after the fetch's reply was lost.
-- KEYS: log
-- ARGV: group, consumer, the fetch's fencing token
-- Returns the sequences.
-- Includes: pending.lua

local group, consumer, token = ARGV[1], ARGV[2], tonumber(ARGV[3])
local sequences, from = {}, '-'
repeat
  local rows = call('XPENDING', KEYS[1], group, from, '+', PAGE, consumer)
  for _, row in ipairs(rows) do
    if token_of(row) == token then
      sequences[#sequences + 1] = sequence_of(row[ID])
    end
    from = '(' .. row[ID]
  end
until #rows < PAGE
return sequences
