package pgstore

import (
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/store/pgstore/internal/rotation"
)

// A group normally skips unwanted events one interval after their first notice, so that a burst costs a single fetch.
// But all groups hear the same notices, so on a busy stream they would keep skipping together, and hold up the group
// that wants the events. There, each group skips at its own point of the interval instead, such as 1.4, 2.4 and 3.4 s.
// A random first delay isn't enough, because two groups that once wait for the same notice stay together afterwards.

// A stream is busy after busyIntervals in a row with at least busyNotices each. Short bursts don't count, because moving
// to its own point of the interval can cost a group an extra fetch.
const (
	busyNotices   = 10
	busyIntervals = 3
)

// skipSchedule decides when a group skips events of other types. It is not safe for concurrent use.
type skipSchedule struct {
	interval time.Duration
	origin   time.Time // on a busy stream, the group skips at whole intervals from this random time

	heardAt    time.Time // when a notice last announced new events
	countBegan time.Time
	notices    int // since countBegan
	intervals  int // in a row with busyNotices, before countBegan
}

func newSkipSchedule(interval time.Duration) skipSchedule {
	return skipSchedule{interval: interval, origin: time.Now().Add(-rand.N(rotation.MaxDelay))}
}

// noteNewEvents counts a notice of new events.
func (s *skipSchedule) noteNewEvents(now time.Time) {
	if now.Sub(s.countBegan) >= s.interval {
		if s.notices >= busyNotices && s.hasRecentNotice(now) {
			s.intervals++
		} else {
			s.intervals = 0
		}
		s.countBegan = now
		s.notices = 0
	}
	s.notices++
	s.heardAt = now
}

func (s *skipSchedule) hasRecentNotice(now time.Time) bool { return now.Sub(s.heardAt) < s.interval }

// chooseDelay returns how long the events of the last notice may wait to be skipped.
func (s *skipSchedule) chooseDelay() time.Duration {
	if s.intervals < busyIntervals {
		return s.interval
	}
	return s.interval - s.heardAt.Sub(s.origin)%s.interval
}
