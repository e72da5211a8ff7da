-- Sends the payloads $2 on the store's channel, and returns its name; see channel.sql for $1, and notice.go for the
-- format. Listeners rely on the order. It runs in a transaction of its own, after the changes that it announces. A lost
-- notification only delays consumers until their next poll, so the commit does not wait for the disk.
-- Callers: notifyChannel in notifier.go.

SELECT channel, {set_local}('synchronous_commit', 'off'), (SELECT count(pg_notify(channel, payload)) FROM unnest($2::text[]) AS payload)
FROM concat('rheo_', $1::text::regclass::oid) AS channel
