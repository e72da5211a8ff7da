-- sweep_leases cleans up after ended leases, since an acknowledgement deletes only its own row. It raises expiry_floor,
-- sets sweep_at to the earliest expiry or null, and deletes the renewals below that mark. It reads no further than the
-- new marks, so its cost doesn't depend on how many leases remain.
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {sweep_leases}(INOUT progress {cursors}) LANGUAGE plpgsql AS $$
DECLARE
    never        CONSTANT bigint := 9223372036854775807;
    first_expiry bigint;
BEGIN
    progress.expiry_floor := {find_expiry_floor}(progress);
    SELECT renewal.expires INTO first_expiry FROM {renewals_in}(progress) renewal
    WHERE renewal.expires < coalesce(progress.expiry_floor, never)
      AND renewal.claim = (SELECT lease.claim FROM {find_lease}(progress.group_id, progress.partition, renewal.sequence) lease)
    ORDER BY renewal.expires LIMIT 1;
    first_expiry := least(first_expiry, progress.expiry_floor);
    DELETE FROM {renewals} renewal WHERE renewal.group_id + 0 = progress.group_id AND renewal.ctid = ANY (ARRAY(
        SELECT passed.location FROM {renewals_in}(progress) passed WHERE passed.expires < coalesce(first_expiry, never)));
    progress.sweep_at := first_expiry;
END $$;
