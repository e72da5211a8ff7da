package memstore

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
)

// Without an index, a query for one key has to examine every event. With StreamConfig.IndexKeys, each partition has a
// map from key to sequence numbers:
//
//	"order-7" → 3, 250
//	"order-8" → 4

// keyIndex maps each key to its events' sequence numbers, in ascending order. Adding to a nil index does nothing.
type keyIndex map[string][]int64

func (x keyIndex) add(e *rheo.Event) {
	if x != nil && e.Key != "" {
		x[e.Key] = append(x[e.Key], e.Sequence)
	}
}

func (x keyIndex) remove(e *rheo.Event) {
	sequences := x[e.Key]
	i, found := slices.BinarySearch(sequences, e.Sequence)
	switch {
	case !found:
	case len(sequences) == 1:
		delete(x, e.Key)
	case i == 0: // trims remove the oldest event, which needs no copying
		x[e.Key] = sequences[1:]
	default:
		x[e.Key] = slices.Delete(sequences, i, i+1)
	}
}

func (s source) LocateKeys(_ context.Context, partition int, lookup storequery.KeyLookup) (sequences []int64, err error) {
	p := s.partitions[partition]
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, key := range lookup.Keys {
		from, _ := slices.BinarySearch(p.keys[key], lookup.First)
		to, _ := slices.BinarySearch(p.keys[key], lookup.Last+1)
		if lookup.Descending {
			from = max(from, to-lookup.Limit)
		} else {
			to = min(to, from+lookup.Limit)
		}
		sequences = append(sequences, p.keys[key][from:to]...)
	}
	return sequences, nil
}

func (s source) ReadEach(_ context.Context, partition int, sequences []int64) ([]rheo.Event, error) {
	v := s.partitions[partition].view()
	events := make([]rheo.Event, 0, len(sequences))
	for _, sequence := range sequences {
		if sequence >= v.first {
			events = append(events, *v.event(sequence))
		}
	}
	return events, nil
}
