-- Recognizes the lease of an event that an operator gave up while its handler was running.
--
-- The event must become a dead letter, but stay leased until the handler ends. So change_waiting.lua gives the lease another token, with which no
-- process of any version can acknowledge it, and marks the event with GIVEN_UP_STRIKES. renew.lua and settle.lua still know the consumer by its old
-- token, through is_given_up. The formula is stored in pending lists, so it must not change.
-- Includes: pending.lua, strikes.lua

-- given_up_token returns the token that replaces a token: the next one, in a circle.
local function given_up_token(token)
  local MAX_TOKEN = 2 ^ 33 - 1 -- tokens begin at 1; see tokenBits in leases.go
  return token % MAX_TOKEN + 1
end

-- is_given_up returns whether a row of the pending list was given up while its lease had the token.
local function is_given_up(strikes, row, token)
  return token_of(row) == given_up_token(token) and count_strikes(call('HGET', strikes, sequence_of(row[ID]))) == GIVEN_UP_STRIKES
end
