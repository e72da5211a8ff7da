package storeparts

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// Because each partition has its own ledger, the plan groups a request's leases by partition, and collects the results
// in request order.

// Renew is the plan for a renewal. Apply it to each of its Partitions.
type Renew struct {
	expires time.Time
	results []error
	parts   []renewPart
}

type renewPart struct {
	partition int
	items     []int // each lease's index in the request
	refs      []ledger.Ref
}

// NewRenew plans a renewal.
func NewRenew(r store.RenewRequest, g Group, now time.Time) *Renew {
	n := &Renew{
		expires: now.Add(r.LeaseDuration).UTC().Truncate(time.Microsecond),
		results: make([]error, len(r.Leases)),
	}
	var parser leaseParser
	for item := range r.Leases {
		partition, ref, err := parser.parseLease(&r.Leases[item], g.Partitions)
		if err != nil {
			n.results[item] = err
			continue
		}
		part := n.findPart(partition)
		part.items = append(part.items, item)
		part.refs = append(part.refs, ref)
	}
	return n
}

func (n *Renew) findPart(partition int) *renewPart {
	for i := range n.parts {
		if n.parts[i].partition == partition {
			return &n.parts[i]
		}
	}
	n.parts = append(n.parts, renewPart{partition: partition})
	return &n.parts[len(n.parts)-1]
}

// Partitions returns the partitions to apply the plan to, in ascending order.
func (n *Renew) Partitions() []int {
	partitions := make([]int, len(n.parts))
	for i := range n.parts {
		partitions[i] = n.parts[i].partition
	}
	slices.Sort(partitions)
	return partitions
}

// Apply renews the leases in a partition's ledger. Write the ledger if it changed.
func (n *Renew) Apply(partition int, l *ledger.Ledger) (changed bool) {
	part := n.findPart(partition)
	for i, held := range l.Renew(part.refs, n.expires.UnixMicro()) {
		changed = changed || held
		switch {
		case !held:
			n.results[part.items[i]] = ErrLeaseLost
		case l.IsGivenUp(part.refs[i]):
			n.results[part.items[i]] = ErrGivenUp
		default:
			n.results[part.items[i]] = nil
		}
	}
	return changed
}

// Results returns the result for each lease in the request.
func (n *Renew) Results() []error { return n.results }
