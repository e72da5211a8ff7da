-- The stored formats for events that go wrong: strikes and dead letters. Scripts also build and match these texts
-- without the helpers below. Package ledger and pgstore have the same rules.
--
-- An event gets a strike when its lease expires, because it may have crashed its process. With SUSPECT_STRIKES it is a suspect: a possible poison
-- message, which is only handled alone. The group's hash "strikes" has a field for each such event, named by its sequence. The same field has the
-- mark of an event that a circuit breaker has deferred (held), until the next fetch of the event:
--
--   "2"                      two strikes
--   "2 alone"                and the event is being handled alone
--   "0 held <due time, ms>"  no strikes, and the event is held
--   "0 woken"                it was held, and its wait was ended early
--   "15"                     GIVEN_UP_STRIKES: an operator gave the event up (no more retries) while it was leased (given_up.lua)
--
-- Older versions read only the number at the beginning, and remove the field with the event. So the formats and constants must not change.

local SUSPECT_STRIKES = 2
local GIVEN_UP_STRIKES = 15         -- more than an event can get otherwise, so it becomes a dead letter if its lease expires
local GIVEN_UP = 'given up by hand' -- the reason of that dead letter, as ledger.ReasonGivenUp and in SQL
local ALONE = ' alone'

-- count_strikes returns the number in a field, which may be missing.
local function count_strikes(field)
  return tonumber(string.match(field or '0', '^%d+'))
end

-- parse_mark returns 'held' and the due time, or 'woken', or nothing. The field may be missing.
local function parse_mark(field)
  local mark, due = string.match(field or '', '^%d+ (%l+) ?(%d*)$')
  if mark == 'held' or mark == 'woken' then
    return mark, tonumber(due)
  end
end

-- add_dead_letters takes a list of tables with sequence, attempts and reason. A member of the sorted set "dead" is "sequence:attempts:time:reason",
-- and its score is the sequence. deadletters.go reads it.
local function add_dead_letters(dead, letters, now)
  for_each_page(letters, function(page)
    local args = {}
    for _, letter in ipairs(page) do
      args[#args + 1] = letter.sequence
      args[#args + 1] = table.concat({format_integer(letter.sequence), format_integer(letter.attempts), format_integer(now), letter.reason}, ':')
    end
    call('ZADD', dead, unpack(args))
  end)
end
