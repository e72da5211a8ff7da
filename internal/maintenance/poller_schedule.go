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
// shared poll, and are polled in turns. With shared polls at whole seconds, a group whose stream is busy from the second
// poll to the fourth may be polled at
//
//	1.0   2.0 and 2.4   3.4   4.4   5.0   6.0 ...
//
// A poll doesn't say why a group is due, so retries and expired leases depend on these times, too. No gap is longer than
// the interval, and a due group is woken at once. The times must not depend on what the polls find, or a group's
// processes would influence each other and poll closer together (TestSpreadDelaysNoExpiredLease).

const (
	turnsPerInterval = 10 // including the shared poll
	groupsPerTurn    = 2  // more groups share a turn only if all turns are taken
	// A stream becomes busy when package selective reads it busyReads times between two shared polls. It stays busy until
	// there is no read, because each new start costs its groups an extra fetch.
	busyReads = 10
)

// pollSchedule decides when each group is polled. It does no I/O.
type pollSchedule struct {
	sharedAt time.Time                     // the next poll of all groups that have no turn
	turns    map[store.GroupName]time.Time // the next poll of each group whose stream is busy
}

// findNext returns the time of the next poll.
func (s *pollSchedule) findNext() time.Time {
	next := s.sharedAt
	for _, at := range s.turns {
		next = timing.Earlier(next, at)
	}
	return next
}

// takeTurns returns the groups whose turn has come, and schedules their next one.
func (s *pollSchedule) takeTurns(interval time.Duration, now time.Time) (polled []store.GroupName) {
	for g, at := range s.turns {
		if !now.Before(at) {
			polled = append(polled, g)
			s.turns[g] = repeatAfter(at, interval, now)
		}
	}
	return polled
}

// takeShared returns the groups for the shared poll, and schedules the next one. It also gives turns to the groups of
// busy streams, judging by each stream's reads since the last call.
func (s *pollSchedule) takeShared(groups []store.GroupName, reads map[string]int, interval time.Duration, now time.Time) (polled []store.GroupName) {
	turns := make(map[store.GroupName]time.Time)
	var joining []store.GroupName
	for _, g := range groups {
		at, hasTurn := s.turns[g]
		if hasTurn && reads[g.Stream] > 0 {
			turns[g] = at
			continue
		}
		polled = append(polled, g)
		if reads[g.Stream] >= busyReads {
			joining = append(joining, g)
		}
	}
	slices.SortFunc(joining, compareGroups) // so that processes with the same groups shift them alike
	for _, g := range joining {
		turn := len(turns) / groupsPerTurn % turnsPerInterval
		offset := interval / turnsPerInterval * time.Duration(turn)
		turns[g] = repeatAfter(s.sharedAt.Add(offset), interval, now)
	}
	s.turns = turns
	s.sharedAt = repeatAfter(s.sharedAt, interval, now)
	return polled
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
