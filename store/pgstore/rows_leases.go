package pgstore

import (
	"cmp"
	"iter"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file prepares the leases of a request for a group in rows, and collects a result for each. Its users are Settle,
// Renew and AckTx.
//
// The server must get the leases by ascending partition and sequence, and each once: all calls lock in that order, to avoid deadlocks. It returns
// only those that it refuses. leaseList maps them back to the order of the request.

// leaseKey identifies a lease in its group. The statements tx_ack.sql of both layouts rely on its JSON names.
type leaseKey struct {
	Partition int   `json:"partition"`
	Sequence  int64 `json:"sequence"`
	Claim     int64 `json:"claim"`
}

func (a leaseKey) compare(b leaseKey) int {
	return cmp.Or(a.Partition-b.Partition, cmp.Compare(a.Sequence, b.Sequence), cmp.Compare(a.Claim, b.Claim))
}

// leaseItem is a lease of a request, and its index there.
type leaseItem struct {
	leaseKey
	index int
}

// leaseList has the leases of a request, ascending and each once.
type leaseList struct {
	items   []leaseItem
	repeats map[int]int // for a lease that the request has twice: from the later index to the first

	// The answer of the server.
	results     []error // in the order of the request
	hasNoCursor bool    // the group is gone, or has switched to ledgers; the results do not count then
}

// sortLeases sorts the leases of a request and removes duplicates. A lease that cannot be valid gets its error at once, and is not sent.
func sortLeases(count, partitions int, leaseAt func(index int) *store.Lease) *leaseList {
	all := make([]leaseItem, 0, count)
	list := &leaseList{results: make([]error, count)}
	for i := range count {
		partition, ref, err := storekit.ParseLease(leaseAt(i), partitions)
		list.results[i] = err
		if err == nil {
			all = append(all, leaseItem{leaseKey{partition, ref.Sequence, int64(ref.Claim)}, i})
		}
	}
	slices.SortFunc(all, func(a, b leaseItem) int { return cmp.Or(a.compare(b.leaseKey), a.index-b.index) })
	list.items = all[:0] // filters in place
	for _, item := range all {
		last := len(list.items) - 1
		if last < 0 || list.items[last].leaseKey != item.leaseKey {
			list.items = append(list.items, item)
			continue
		}
		if list.repeats == nil {
			list.repeats = make(map[int]int)
		}
		list.repeats[item.index] = list.items[last].index
	}
	return list
}

// byPartition yields the items of each partition.
func (l *leaseList) byPartition() iter.Seq2[int, []leaseItem] {
	return func(yield func(int, []leaseItem) bool) {
		for remaining := l.items; len(remaining) > 0; {
			partition := remaining[0].Partition
			count := 1
			for count < len(remaining) && remaining[count].Partition == partition {
				count++
			}
			if !yield(partition, remaining[:count]) {
				return
			}
			remaining = remaining[count:]
		}
	}
}

// problemNoCursor is how the SQL functions refuse a whole call: the group has no row in the table cursors, which has its position in each partition.
const problemNoCursor = "no cursor"

// leaseProblems has the problems for which the SQL functions refuse one lease:
//
//   - lost: the caller no longer has the lease.
//   - early: an earlier event that must be finished first is not.
//   - given up: an operator has ordered the leased event to become a dead letter.
//   - locked: an open transaction is acknowledging the event.
var leaseProblems = map[string]error{
	"lost": storekit.ErrLeaseLost, "early": storekit.ErrEarlierOpen, "given up": storekit.ErrGivenUp, "locked": storeparts.ErrLeaseLocked,
}

// refuse sets the result of a lease, unless it has one. It ignores a key that is not in the list.
func (l *leaseList) refuse(key leaseKey, problem string) {
	i, found := slices.BinarySearchFunc(l.items, key, func(item leaseItem, key leaseKey) int { return item.compare(key) })
	if found && l.results[l.items[i].index] == nil {
		l.results[l.items[i].index] = leaseProblems[problem]
	}
}

// readRefused returns a function that reads the rows of settle_events or renew_leases.
func (l *leaseList) readRefused(partition int) func(pgx.Rows) error {
	return func(rows pgx.Rows) error {
		key := leaseKey{Partition: partition}
		var problem string
		_, err := pgx.ForEachRow(rows, []any{&key.Sequence, &key.Claim, &problem}, func() error {
			l.hasNoCursor = l.hasNoCursor || problem == problemNoCursor
			l.refuse(key, problem)
			return nil
		})
		return err
	}
}

// settleResults returns the result of each settlement. A duplicate gets the error of the first, or ErrLeaseLost if the first has ended the lease.
func (l *leaseList) settleResults() []error {
	for index, first := range l.repeats {
		l.results[index] = cmp.Or(l.results[first], storekit.ErrLeaseLost)
	}
	return l.results
}

// renewResults returns the result of each renewal. A duplicate gets that of the first.
func (l *leaseList) renewResults() []error {
	for index, first := range l.repeats {
		l.results[index] = l.results[first]
	}
	return l.results
}

func splitKeys(items []leaseItem) (sequences, claims []int64) {
	sequences = make([]int64, len(items))
	claims = make([]int64, len(items))
	for i, item := range items {
		sequences[i] = item.Sequence
		claims[i] = item.Claim
	}
	return sequences, claims
}
