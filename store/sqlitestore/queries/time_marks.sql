-- Time marks (store.TimeMark), for search.go. A mark has the oldest and newest timestamp of the events with primary
-- keys from first to last. A missing mark is simply measured again, but one that is too narrow hides events from
-- searches. The third parameter of measure-time-mark is store.Block.CountsErased.

-- name: time-mark
SELECT oldest, newest FROM {time_marks} WHERE last = ? AND first = ?;

-- name: measure-time-mark
SELECT min(timestamp), max(timestamp) FROM {events} WHERE place BETWEEN ? AND ? AND (? OR payload <> '');

-- name: save-time-mark
INSERT OR REPLACE INTO {time_marks} (last, first, oldest, newest) VALUES (?, ?, ?, ?);

-- name: trim-time-marks
DELETE FROM {time_marks} WHERE last >= ? AND last < ?;
