-- Sends the payloads in $2, in an order that listeners rely on, and returns the channel's name. See channel.sql for $1
-- and notice.go for the format. It runs in its own transaction, after the changes that it announces. The commit doesn't
-- wait for the disk, because a lost notification only delays consumers until their next poll.
-- Callers: notifyChannel in notifier.go.

SELECT channel, {set_local}('synchronous_commit', 'off'), (SELECT count(pg_notify(channel, payload)) FROM unnest($2::text[]) AS payload)
FROM concat('rheo_', $1::text::regclass::oid) AS channel
