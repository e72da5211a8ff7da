-- Sends the payloads $2 on the channel $1; notice.go has their format. Listeners rely on their order. It runs in a
-- transaction of its own, after the changes that it announces. A lost notification only delays consumers until their
-- next poll, so the commit does not wait for the disk. Nobody reads the result.
-- Callers: notifyChannel in notifier.go.

SELECT {set_local}('synchronous_commit', 'off'), count(pg_notify($1::text, payload)) FROM unnest($2::text[]) AS payload
