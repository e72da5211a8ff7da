package storeparts

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// Because each partition has its own ledger, the plan groups a request's settlements by partition, and collects the
// results in request order.

// Settle is the plan for a settlement request. Apply it to each of its Partitions.
type Settle struct {
	results []error
	parts   []settlePart
}

type settlePart struct {
	partition int
	items     []int // each settlement's index in the request
	batch     []ledger.Settlement
}

// NewSettle plans a settlement request.
func NewSettle(r store.SettleRequest, g Group, now time.Time) *Settle {
	s := &Settle{results: make([]error, len(r.Settlements))}
	var parser leaseParser
	for item := range r.Settlements {
		settlement := &r.Settlements[item]
		partition, ref, err := parser.parseLease(&settlement.Lease, g.Partitions)
		if err != nil {
			s.results[item] = err
			continue
		}
		part := s.findPart(partition, r.Settlements[item:])
		part.items = append(part.items, item)
		part.batch = append(part.batch, ledgerSettlement(settlement, ref, now))
	}
	return s
}

// findPart returns a partition's part. If it has to create one, it sizes it for that partition's settlements in rest.
func (s *Settle) findPart(partition int, rest []store.Settlement) *settlePart {
	for i := range s.parts {
		if s.parts[i].partition == partition {
			return &s.parts[i]
		}
	}
	capacity := 0
	for i := range rest {
		if rest[i].Lease.Partition == partition {
			capacity++
		}
	}
	s.parts = append(s.parts, settlePart{
		partition: partition,
		items:     make([]int, 0, capacity),
		batch:     make([]ledger.Settlement, 0, capacity),
	})
	return &s.parts[len(s.parts)-1]
}

func ledgerSettlement(s *store.Settlement, ref ledger.Ref, now time.Time) ledger.Settlement {
	out := ledger.Settlement{Ref: ref, Reason: s.Reason, After: s.After, Continues: s.Continues}
	if s.Delay > 0 {
		out.NotBefore = ledger.DueAt(now.Add(s.Delay).UnixMicro(), s.Held)
	}
	switch s.Outcome {
	case store.Acknowledge:
		out.Outcome = ledger.Ack
	case store.Retry:
		out.Outcome = ledger.Nack
	case store.Reject:
		out.Outcome = ledger.Reject
	case store.Release:
		out.Outcome = ledger.Release
	}
	return out
}

// Partitions returns the partitions to apply the plan to, in ascending order.
func (s *Settle) Partitions() []int {
	partitions := make([]int, len(s.parts))
	for i := range s.parts {
		partitions[i] = s.parts[i].partition
	}
	slices.Sort(partitions)
	return partitions
}

// Refs returns the leases to settle in a partition.
func (s *Settle) Refs(partition int) []ledger.Ref {
	part := s.findPart(partition, nil)
	refs := make([]ledger.Ref, len(part.batch))
	for i := range part.batch {
		refs[i] = part.batch[i].Ref
	}
	return refs
}

// Earlier returns the events that a partition's settlements depend on (see [store.Settlement].After), along with
// the claims that leased them. It omits events that the request itself settles. If your store records transactional
// acknowledgements outside the ledger, apply any for these events before you call Apply.
func (s *Settle) Earlier(partition int) (earlier []ledger.Ref) {
	batch := s.findPart(partition, nil).batch
	isSettled := make(map[int64]bool, len(batch))
	for i := range batch {
		isSettled[batch[i].Sequence] = true
	}
	for i := range batch {
		if after := batch[i].After; after != 0 && !isSettled[after] {
			earlier = append(earlier, ledger.Ref{Sequence: after, Claim: batch[i].Claim})
		}
	}
	return earlier
}

// Apply applies the settlements to a partition's ledger. If the ledger changed, write it together with a dead
// letter for each event in dead.
func (s *Settle) Apply(partition int, l *ledger.Ledger) (dead []ledger.Dead, changed bool) {
	part := s.findPart(partition, nil)
	settled := l.Settle(part.batch)
	for i, held := range settled.Held {
		if held {
			s.results[part.items[i]] = nil
			changed = true
		} else {
			s.results[part.items[i]] = ErrLeaseLost
		}
	}
	for _, i := range settled.Early {
		s.results[part.items[i]] = ErrEarlierOpen
	}
	for _, i := range settled.GivenUp {
		s.results[part.items[i]] = ErrGivenUp
	}
	return settled.Dead, changed
}

// ErrEarlierOpen is the result of a settlement when the event named by [store.Settlement].After is unfinished.
var ErrEarlierOpen = fmt.Errorf("%w: %w; both will be delivered again", rheo.ErrStaleLease, store.ErrEarlierOpen)

// Results returns the result for each settlement in the request.
func (s *Settle) Results() []error { return s.results }

// MakesAvailable reports whether the settlements make any events available again, in which case consumers should be
// woken.
func MakesAvailable(settlements []store.Settlement) bool {
	return slices.ContainsFunc(settlements, func(s store.Settlement) bool {
		return s.Outcome == store.Retry || s.Outcome == store.Release
	})
}
