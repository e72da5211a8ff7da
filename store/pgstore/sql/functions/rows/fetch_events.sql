-- fetch_events wraps lease_events for processes built from commit 8ec93c85, and this release never calls it. Keep its
-- behaviour as long as UPGRADING.md supports upgrades from that version.
--
-- Those processes read the results by position, and take a null now to mean that the group isn't in rows. must_repeat
-- is added to skipped, which makes them fetch again immediately. The notification tells their peers not to fetch.
--
-- Locks: those of lease_events.
CREATE OR REPLACE FUNCTION {fetch_events}(
    of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint, channel text, notification text,
    OUT now bigint, OUT config text, OUT new_hash bigint, OUT has_staged boolean, OUT skipped bigint, OUT missed bigint, OUT deleted bigint,
    OUT key_waits boolean, OUT suspect_due boolean, OUT dead text, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    report record;
BEGIN
    has_staged := {has_pending}((SELECT g.stream_id FROM {groups} g WHERE g.id = of_group));
    report := {lease_events}(of_group, partitions, config_hash, request_json, duration);
    IF report.is_in_rows THEN
        now := {store_time}((request_json ->> 'now')::bigint);
    END IF;
    config := report.new_config;
    new_hash := report.new_hash;
    skipped := report.skipped + report.must_repeat::integer;
    missed := report.missed;
    deleted := report.deleted;
    key_waits := report.key_waits;
    suspect_due := report.suspect_due;
    dead := report.dead;
    left_over := report.left_over;
    visited := report.visited;
    last_sequences := report.last_sequences;
    IF notification <> '' AND left_over = 0 AND (report.leased > 0 OR (skipped > 0 AND NOT key_waits)) THEN
        PERFORM pg_notify(channel, notification);
    END IF;
END $$;

CALL {set_search_path}($n${fetch_events}$n$);
