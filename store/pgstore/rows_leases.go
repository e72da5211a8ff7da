package pgstore

import (
	"cmp"
	"iter"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// Settle, Renew and AckTx must send a request's leases to the server without duplicates and in ascending order of
// partition and sequence, because all calls lock in that order to avoid deadlocks. The server returns only the leases
// that it refuses. leaseList does the sorting, and maps the refusals back to the order of the request.

// leaseKey identifies a lease within its group. Claim is the fencing token. rows/tx_ack.sql uses the JSON names.
type leaseKey struct {
	Partition int   `json:"partition"`
	Sequence  int64 `json:"sequence"`
	Claim     int64 `json:"claim"`
}

func (a leaseKey) compare(b leaseKey) int {
	return cmp.Or(a.Partition-b.Partition, cmp.Compare(a.Sequence, b.Sequence), cmp.Compare(a.Claim, b.Claim))
}

type leaseItem struct {
	leaseKey
	index int
}

type leaseList struct {
	items   []leaseItem
	repeats map[int]int // maps the index of a duplicate lease to that of its first occurrence

	results     []error // in the order of the request
	hasNoCursor bool    // the group is gone, so results is meaningless
}

// sortLeases sorts a request's leases and removes duplicates. A malformed lease gets its error immediately and isn't
// sent.
func sortLeases(count, partitions int, leaseAt func(index int) *store.Lease) *leaseList {
	all := make([]leaseItem, 0, count)
	list := &leaseList{results: make([]error, count)}
	for i := range count {
		partition, ref, err := storeparts.ParseLease(leaseAt(i), partitions)
		list.results[i] = err
		if err == nil {
			all = append(all, leaseItem{leaseKey{partition, ref.Sequence, int64(ref.Claim)}, i})
		}
	}
	slices.SortFunc(all, func(a, b leaseItem) int { return cmp.Or(a.compare(b.leaseKey), a.index-b.index) })
	list.items = all[:0] // filter in place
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

// problemNoCursor is how the SQL functions refuse a whole call when the group has no row in the cursors table.
const problemNoCursor = "no cursor"

// leaseProblems maps the reasons for which the SQL functions refuse a single lease to errors:
//
//   - lost: the caller no longer holds the lease.
//   - early: an earlier event that must be finished first is still open.
//   - given up: an operator has asked to dead-letter the leased event.
//   - locked: an open transaction is acknowledging the event.
var leaseProblems = map[string]error{
	"lost": storeparts.ErrLeaseLost, "early": storeparts.ErrEarlierOpen, "given up": storeparts.ErrGivenUp, "locked": storeparts.ErrLeaseLocked,
}

// refuse sets a lease's error, unless it already has one. Unknown keys are ignored.
func (l *leaseList) refuse(key leaseKey, problem string) {
	i, found := slices.BinarySearchFunc(l.items, key, func(item leaseItem, key leaseKey) int { return item.compare(key) })
	if found && l.results[l.items[i].index] == nil {
		l.results[l.items[i].index] = leaseProblems[problem]
	}
}

// readRefused returns a callback for the rows of settle_events or renew_leases.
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

// settleResults returns each settlement's result. A duplicate gets the same error as its first occurrence, or
// ErrLeaseLost if that one succeeded.
func (l *leaseList) settleResults() []error {
	for index, first := range l.repeats {
		l.results[index] = cmp.Or(l.results[first], storeparts.ErrLeaseLost)
	}
	return l.results
}

// renewResults returns each renewal's result. A duplicate gets the same result as its first occurrence.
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
