package maintenance

import (
	"cmp"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// On a busy stream, every group that wants few of the events is due at every poll, just to skip the others. If they all
// fetched at once, they would hold up the busy group's calls. While a stream is busy, its groups therefore leave the
// poll, and each is woken at its own point of the interval, its turn. With polls at whole seconds, a group whose stream
// is busy from the third poll to the fifth may look for work at
//
//	1.0   2.0   3.0 and 3.4   4.4   5.4   6.0   7.0 ...
//
// Retries and expired leases are found at these times too, so no planned gap is longer than the interval. The times must
// not depend on what the polls find, or a group's processes would influence each other and fetch closer together
// (TestSpreadDelaysNoExpiredLease). A turn doesn't ask the store first, because one stalled call would delay all groups.
// A turn therefore costs an empty fetch if the group is paused, or if another process has just skipped the events, which
// is common only with at least as many processes as appends per interval.

const (
	turnsPerInterval = 20 // further groups share these turns
	// A stream is busy if package selective has read it at least busyReads times per interval for the last busyTime.
	// Short bursts don't count, because getting a turn costs a group an extra fetch.
	busyReads = 10
	busyTime  = 3 * time.Second
)

// pollSchedule decides when each group is polled or woken. It does no I/O.
type pollSchedule struct {
	pollAt       time.Time                     // the next poll, for all groups that have no turn
	turns        map[store.GroupName]time.Time // the next turn of each group whose stream is busy
	readOftenFor map[string]time.Duration      // by stream, for how long each interval has had busyReads
}

// findNext returns the time of the next poll or turn.
func (s *pollSchedule) findNext() time.Time {
	next := s.pollAt
	for _, at := range s.turns {
		next = timing.Earlier(next, at)
	}
	return next
}

// takeTurns returns the groups whose turn has come, and schedules their next one.
func (s *pollSchedule) takeTurns(interval time.Duration, now time.Time) (woken []store.GroupName) {
	for g, at := range s.turns {
		if !now.Before(at) {
			woken = append(woken, g)
			s.turns[g] = repeatAfter(at, interval, now)
		}
	}
	return woken
}

// takePoll returns the groups to poll now, and schedules the next poll. It also gives turns to the groups of
// busy streams, judging by each stream's reads since the last call.
func (s *pollSchedule) takePoll(groups []store.GroupName, reads map[string]int, interval time.Duration, now time.Time) (polled []store.GroupName) {
	s.noteReads(reads, interval)
	turns := make(map[store.GroupName]time.Time)
	var joining []store.GroupName
	for _, g := range groups {
		isBusy := s.readOftenFor[g.Stream] >= busyTime
		at, hasTurn := s.turns[g]
		if hasTurn && isBusy {
			turns[g] = at
			continue
		}
		polled = append(polled, g)
		if isBusy {
			joining = append(joining, g)
		}
	}
	slices.SortFunc(joining, compareGroups) // so that processes with the same groups shift them alike
	for _, g := range joining {
		turn := len(turns) % turnsPerInterval
		offset := interval / turnsPerInterval * time.Duration(turn)
		turns[g] = repeatAfter(s.pollAt.Add(offset), interval, now)
	}
	s.turns = turns
	s.pollAt = repeatAfter(s.pollAt, interval, now)
	return polled
}

func (s *pollSchedule) noteReads(reads map[string]int, interval time.Duration) {
	previous := s.readOftenFor
	s.readOftenFor = make(map[string]time.Duration)
	for stream, count := range reads {
		if count >= busyReads {
			s.readOftenFor[stream] = previous[stream] + interval
		}
	}
}

// repeatAfter adds intervals to at until it is after now. Counting from now instead would let one slow poll merge the
// turns behind it for good.
func repeatAfter(at time.Time, interval time.Duration, now time.Time) time.Time {
	if at.After(now) {
		return at
	}
	return now.Add(interval - now.Sub(at)%interval)
}

func compareGroups(a, b store.GroupName) int {
	return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Group, b.Group))
}
