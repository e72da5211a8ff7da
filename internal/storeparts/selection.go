package storeparts

import (
	"iter"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// EventWalk yields the events of a range in each partition, by partition and sequence.
type EventWalk func(ranges map[int]store.Range) iter.Seq2[*rheo.Event, error]

// SelectTogether is like delivery.SelectEach, with one walk for all partitions. Only if a partition reaches the limit,
// it begins another walk for the later ones. It returns the selections in the order of their partitions.
func SelectTogether(where []store.Predicate, ranges map[int]store.Range, limit int, walk EventWalk) ([]*ledger.Selection, error) {
	selected := make(map[int][]int64, len(ranges))
	for remaining := maps.Clone(ranges); len(remaining) > 0; {
		walked := slices.Max(slices.Collect(maps.Keys(remaining))) // the partition in which the walk ends
		for e, err := range walk(remaining) {
			if err != nil {
				return nil, err
			}
			if e.Payload == nil || !storekit.Match(where, e) {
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
		selections = append(selections, storekit.NewSelection(r.From-1, r.To, sequences))
	}
	return selections, nil
}
