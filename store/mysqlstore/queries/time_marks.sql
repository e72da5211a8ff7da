-- Time marks (store.TimeMark), for search.go and deletion.go. A mark has the oldest and newest timestamp in a block of
-- events, which Go computes from read-times. A missing mark is simply measured again, but one that is too narrow hides
-- events from searches.

-- name: time-marks
SELECT part, first_seq, last_seq, oldest, newest FROM {time_marks} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: read-times
SELECT part, seq, ts, payload IS NULL FROM {events} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: save-time-marks
INSERT INTO {time_marks} (stream_id, part, last_seq, first_seq, oldest, newest) VALUES $1
ON DUPLICATE KEY UPDATE oldest = VALUES(oldest), newest = VALUES(newest);

-- name: trim-time-marks
DELETE FROM {time_marks} WHERE stream_id = $1 AND part = $2 AND last_seq < $3 ORDER BY last_seq, first_seq LIMIT 2000;

-- name: remove-deleted-time-marks
DELETE FROM {time_marks} WHERE stream_id = $1 ORDER BY part, last_seq, first_seq LIMIT $2;
