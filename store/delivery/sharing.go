package delivery

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file finds out how many processes share a group, and whether they keep up. The ledgers show both. Consumers
// space their calls by these figures (timing.Pace), so that few of them meet at a ledger. The engine asks isShared and
// expectsConflicts to choose how it reads and writes, and the grace period grows with the count (busy.go). A wrong
// figure costs only time. A store that cannot swap is not across a network, and reports none.

const (
	// backlogEvents is how many events a fetch must leave for that to be a backlog, and not a burst that idle processes
	// are about to take.
	backlogEvents = 200
	// Beside manyOthers processes, a ledger rarely keeps its version for longer than a round trip.
	manyOthers = 3
)

// peers counts the other processes in a group.
type peers struct {
	tag    uint16       // marks the leases of this process: storehook.TagClaim puts it into each fencing token
	others atomic.Int64 // how many had leases at the last fetch
}

// isShared reports whether other processes had leases at the last fetch.
func (p *peers) isShared() bool { return p.others.Load() > 0 }

// expectsConflicts reports whether only a ledger that was just read is worth a swap.
func (p *peers) expectsConflicts() bool { return p.others.Load() >= manyOthers }

// holder is a process that has leases. Clients with the same name differ in the tag of their fencing tokens.
type holder struct {
	name string
	tag  uint16
}

// Tags count up from a random number, so that the clients of one process get different ones.
var (
	firstTag = rand.Uint32()
	tagCount atomic.Uint32
)

func newTag() uint16 { return uint16(1 + (firstTag+tagCount.Add(1))%math.MaxUint16) }

// eventsLeft counts the events that a step or a fetch leaves for the next fetch, by partition.
type eventsLeft map[int]int64

// sharing describes the other processes, from the ledgers of one step.
type sharing struct {
	others  int
	blocked int // events that wait for a busy key
	left    eventsLeft
}

// describeSharing looks at ledgers on which a plan has claimed events.
func (f *fetch) describeSharing(plan *storekit.Fetch, claims []claim) sharing {
	if f.swapper == nil || len(claims) == 0 {
		return sharing{}
	}
	now := plan.Now().UnixMicro()
	others := make(map[holder]bool)
	left := make(eventsLeft, len(claims))
	blocked := 0
	for i := range claims {
		c := &claims[i]
		for _, r := range slices.Concat(c.claimed.Blocked, c.claimed.Behind) {
			blocked += int(r.To - r.From + 1)
		}
		var due int64
		for run := range c.Ledger.All() {
			tag := uint16(run.Claim >> storehook.TagShift)
			switch {
			case run.At <= now:
				due += run.To - run.From + 1
			case run.State != ledger.Leased || tag == f.tag:
			case run.Consumer != f.request.Consumer: // by name alone, because earlier releases set no tag
				others[holder{name: run.Consumer}] = true
			default:
				others[holder{tag: tag}] = true
			}
		}
		rows := c.Ledger.Rows()
		if rows.Due <= now {
			due += rows.Count
		}
		left[c.Partition] = max(c.Last-c.Ledger.Cursor(), 0)
		hasTakenAllDue := !plan.Done() || c.Ledger.Cursor() > c.cursorBefore && c.claimed.KeyWaits
		if !hasTakenAllDue { // otherwise the rest waits for busy keys, and a longer prefetch would only keep these busy
			left[c.Partition] += due
		}
	}
	return sharing{others: len(others), blocked: blocked, left: left}
}

// notePolled notes the new events of all partitions, because the steps may work on only a few.
func (f *fetch) notePolled(rows []Row) {
	if f.swapper == nil {
		return
	}
	for i := range rows {
		f.left[rows[i].Partition] = max(rows[i].Last-rows[i].Cursor, 0)
	}
}

// reportSharing adds what a step has seen to the report, even if the step was not written.
func (f *fetch) reportSharing(seen sharing) {
	if len(seen.left) == 0 {
		return
	}
	maps.Copy(f.left, seen.left)
	var left int64
	for _, events := range f.left {
		left += events
	}
	r := f.report
	r.Others = max(r.Others, seen.others)
	r.IsShared = r.Others > 0
	r.HasHotKeys = r.IsShared && (r.HasHotKeys || seen.blocked >= r.Others)
	r.HasBacklog = r.IsShared && left >= backlogEvents
	r.IsCaughtUp = r.IsShared && !r.HasBacklog
	f.others.Store(int64(r.Others))
}
