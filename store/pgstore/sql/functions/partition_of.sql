-- partition_of returns the partition for a UTF-8 key, using Erlang's phash2 (Bob Jenkins' lookup2). It must agree with
-- internal/phash2, or a key's events would lose their order (TestSQLChoosesThePartitionsOfErlang).
CREATE OR REPLACE FUNCTION {partition_of}(bytes bytea, partitions bigint) RETURNS bigint LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    mask  constant bigint := 4294967295;
    size  integer := length(bytes);
    tail  integer := size - size % 12;
    a     bigint  := 2654435769;
    b     bigint  := 2654435769;
    c     bigint  := 147926629;
    shift integer[];
BEGIN
    IF size = 0 OR partitions = 1 THEN
        RETURN c % partitions;
    END IF;
    -- The last block is filled with zeros. Its ninth byte is left free for the size.
    bytes := overlay(bytes || decode(repeat('00', 12), 'hex') PLACING decode('00', 'hex') FROM tail + 9 FOR 0);
    FOR at IN 0 .. tail BY 12 LOOP
        FOR i IN 0 .. 3 LOOP
            a := a + (get_byte(bytes, at + i)::bigint << 8 * i);
            b := b + (get_byte(bytes, at + 4 + i)::bigint << 8 * i);
            c := c + (get_byte(bytes, at + 8 + i)::bigint << 8 * i);
        END LOOP;
        b := b & mask;
        c := (c + CASE at WHEN tail THEN size ELSE 0 END) & mask;
        FOREACH shift SLICE 1 IN ARRAY ARRAY[[13, 8, 13], [12, 16, 5], [3, 10, 15]] LOOP
            a := ((a - b - c) # (c >> shift[1])) & mask;
            b := ((b - c - a) # (a << shift[2])) & mask;
            c := ((c - a - b) # (b >> shift[3])) & mask;
        END LOOP;
    END LOOP;
    RETURN c % partitions;
END $$;
