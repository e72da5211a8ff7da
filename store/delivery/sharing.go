package delivery

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file works out from the ledgers how many processes share a group and whether they are keeping up. Consumers use
// these figures to space their calls (timing.Pace), so that few calls collide on a ledger. The engine uses them to
// choose how it reads and writes, and to size the grace period for expired leases (busy.go). A wrong figure only costs
// time. Stores without compare-and-swap are local, so they report no figures.

const (
	// A fetch must leave at least backlogEvents behind for us to call it a backlog, rather than a burst that idle
	// processes are about to take.
	backlogEvents = 200
	// With at least manyOthers other processes, a ledger rarely stays unchanged for longer than a round trip.
	manyOthers = 3
)

type peers struct {
	tag    uint16       // embedded in each fencing token to identify this process's leases
	others atomic.Int64 // how many had leases at the last fetch
}

// isShared reports whether other processes held leases at the last fetch.
func (p *peers) isShared() bool { return p.others.Load() > 0 }

// expectsConflicts reports whether so many processes are competing that a swap is likely to fail unless its ledger was
// just read.
func (p *peers) expectsConflicts() bool { return p.others.Load() >= manyOthers }

// A holder identifies a process that has leases. Clients with the same name are told apart by the tag in their fencing
// tokens.
type holder struct {
	name string
	tag  uint16
}

// Tags count up from a random number, so that clients within one process get different tags.
var (
	firstTag = rand.Uint32()
	tagCount atomic.Uint32
)

func newTag() uint16 { return uint16(1 + (firstTag+tagCount.Add(1))%math.MaxUint16) }

// eventsLeft counts, per partition, the events that are left for the next fetch.
type eventsLeft map[int]int64

// sharing is what one step's ledgers reveal about the other processes.
type sharing struct {
	others  int
	blocked int // events waiting for a busy key
	left    eventsLeft
}

// describeSharing counts the other processes and the remaining events in the ledgers. Call it after the claims have
// run.
func (f *fetch) describeSharing(plan *storeparts.Fetch, claims []claim) sharing {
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
			case run.State == ledger.Leased && tag != f.tag:
				others[holder{name: run.Consumer, tag: tag}] = true
			}
		}
		rows := c.Ledger.Rows()
		if rows.Due <= now {
			due += rows.Count
		}
		left[c.Partition] = max(c.Last-c.Ledger.Cursor(), 0)
		hasTakenAllDue := !plan.Done() || c.Ledger.Cursor() > c.cursorBefore && c.claimed.KeyWaits
		// If we took all that we could, the remaining due events are waiting for busy keys. They aren't a backlog,
		// because prefetching more would only keep those keys busy for longer.
		if !hasTakenAllDue {
			left[c.Partition] += due
		}
	}
	return sharing{others: len(others), blocked: blocked, left: left}
}

// notePolled records the new events in every polled partition, because the steps may visit only a few partitions.
func (f *fetch) notePolled(rows []Row) {
	if f.swapper == nil {
		return
	}
	for i := range rows {
		f.left[rows[i].Partition] = max(rows[i].Last-rows[i].Cursor, 0)
	}
}

// reportSharing adds a step's observations to the report, even if the step wasn't written.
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
