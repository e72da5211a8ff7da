package storeparts

import (
	"iter"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// EventWalk yields the events in each partition's range, ordered by partition and sequence number.
type EventWalk func(ranges map[int]store.Range) iter.Seq2[*rheo.Event, error]

// SelectTogether is like delivery.SelectEach, but uses a single walk for all partitions. If a partition reaches the
// limit, it abandons the walk and starts another for the remaining partitions. The selections are returned in partition
// order.
func SelectTogether(where []store.Predicate, ranges map[int]store.Range, limit int, walk EventWalk) ([]*ledger.Selection, error) {
	selected := make(map[int][]int64, len(ranges))
	for remaining := maps.Clone(ranges); len(remaining) > 0; {
		walked := slices.Max(slices.Collect(maps.Keys(remaining))) // the partition in which the walk ends
		for e, err := range walk(remaining) {
			if err != nil {
				return nil, err
			}
			if e.Payload == nil || !storequery.Match(where, e) {
				continue
			}
			selected[e.Partition] = append(selected[e.Partition], e.Sequence)
			if len(selected[e.Partition]) >= limit {
				walked = e.Partition
				break
			}
		}
		maps.DeleteFunc(remaining, func(partition int, _ store.Range) bool { return partition <= walked })
	}
	var selections []*ledger.Selection
	for _, partition := range slices.Sorted(maps.Keys(ranges)) {
		r := ranges[partition]
		sequences := selected[partition]
		if len(sequences) >= max(limit, 1) {
			r.To = sequences[len(sequences)-1]
		}
		selections = append(selections, NewSelection(r.From-1, r.To, sequences))
	}
	return selections, nil
}
