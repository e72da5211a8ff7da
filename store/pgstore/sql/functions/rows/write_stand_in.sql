-- write_stand_in writes a stand-in ledger, which summarizes a group's progress for earlier releases. They know only
-- ledgers, and would otherwise remove events that the group still needs. lowest_open is the group's lowest unfinished
-- event, or null.
--
-- The stand-in shows everything from lowest_open to the cursor as unfinished. If only 40 and 90 are unfinished and the
-- cursor is at 100, it shows 40 to 100. It may show finished events as unfinished, but never the reverse.
--
-- Earlier releases decode the bytes, so they must follow store/ledger/format.go: a list of uvarints and a checksum. The
-- version must stay random, because count_for_view uses it as a secret.
--
-- Locks: the caller has locked the ledger.
CREATE OR REPLACE FUNCTION {write_stand_in}(progress {cursors}, lowest_open bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    plain_format  CONSTANT integer := 1;
    missed_format CONSTANT integer := 3;  -- has the count of missed events after the cursor
    flag_gap      CONSTANT integer := 2;  -- finished events come before the range
    flag_long     CONSTANT integer := 4;  -- the range has several events
    flag_short    CONSTANT integer := 16; -- it has no due time
    never         CONSTANT bigint := 9223372036854775807;
    gap           CONSTANT bigint := lowest_open - 1;
    range_length  CONSTANT bigint := progress.cursor - lowest_open + 1;
    numbers       bigint[];
    encoded       bytea;
BEGIN
    numbers := CASE WHEN progress.missed > 0 THEN ARRAY[missed_format, progress.cursor, progress.missed] ELSE ARRAY[plain_format, progress.cursor] END;
    IF lowest_open IS NULL THEN
        numbers := numbers || 0::bigint; -- no range
    ELSE
        numbers := numbers || ARRAY[
            1, -- one range
            flag_short + CASE WHEN gap > 0 THEN flag_gap ELSE 0 END + CASE WHEN range_length > 1 THEN flag_long ELSE 0 END,
            CASE WHEN gap > 0 THEN gap - 1 END, -- a null is not encoded
            CASE WHEN range_length > 1 THEN range_length - 2 END];
    END IF;
    SELECT string_agg({to_uvarint}(number), '') INTO encoded FROM unnest(numbers) number;
    encoded := encoded || {checksum}(encoded);
    UPDATE {ledgers} summary
    SET ledger = encoded, cursor = progress.cursor,
        frontier = coalesce(lowest_open - 1, progress.cursor),         -- the committed offset
        stand_in = coalesce(summary.stand_in, 0) + 1,                  -- or the trigger guard_stand_in would refuse the write
        version = 1 + (random() * 4e18)::bigint,                       -- invalidates the ledgers that processes have cached
        due = CASE WHEN lowest_open IS NULL THEN never ELSE 0 END,     -- the range is available at once,
        held = '-9223372036854775808', leases = NULL, tail = NULL      -- and nothing is leased
    WHERE summary.group_id = progress.group_id AND summary.partition = progress.partition AND (summary.stand_in IS NULL OR summary.ledger <> encoded);
END $$;
