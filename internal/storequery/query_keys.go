package storequery

import (
	"context"
	"iter"
	"slices"

	"github.com/rheo-go/rheo"
)

// Keys returns the keys to look up in a stream's IndexKeys index; every matching event has one of them. It returns
// nil if the index cannot help, because the query names no keys, names more than 100, or includes events without a
// key.
func (q *QueryPlan) Keys() []string {
	const most = 100 // limited because every page of the result looks up all the keys
	for _, p := range q.Where {
		if p.Field != "key" || p.Op != "=" && p.Op != "in" || len(p.Values) > most {
			continue
		}
		var keys []string
		for _, value := range p.Values {
			if key, ok := value.(string); ok {
				keys = append(keys, key)
			}
		}
		if !slices.Contains(keys, "") {
			return keys
		}
	}
	return nil
}

// KeyLookup asks for the events with the given keys and First <= sequence <= Last. Only each key's first Limit events
// are needed, or its last Limit events if Descending is true.
type KeyLookup struct {
	Keys        []string
	First, Last int64
	Descending  bool
	Limit       int
}

// KeySource is a [Source] with an index by key.
type KeySource interface {
	Source
	// LocateKeys returns the sequence numbers that the lookup asks for, in any order.
	LocateKeys(ctx context.Context, partition int, lookup KeyLookup) ([]int64, error)
	// ReadEach returns the events with these sequence numbers, in the same order. It omits events that are no longer in
	// the log.
	ReadEach(ctx context.Context, partition int, sequences []int64) ([]rheo.Event, error)
}

// OnlyKeys returns a source whose Walk reads only the events with the given keys. Use it with [QueryPlan.Keys].
func OnlyKeys(source KeySource, keys []string) Source { return onlyKeys{source, keys} }

type onlyKeys struct {
	KeySource
	keys []string
}

func (s onlyKeys) Walk(ctx context.Context, partition int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	const pageSize = 128
	return func(yield func(*rheo.Event, error) bool) {
		lookup := KeyLookup{Keys: s.keys, First: first, Last: last, Descending: descending, Limit: pageSize}
		for more := true; more; {
			var events []rheo.Event
			var err error
			if events, more, err = s.readPage(ctx, partition, &lookup); err != nil {
				yield(nil, err)
				return
			}
			for i := range events {
				if !yield(&events[i], nil) {
					return
				}
			}
		}
	}
}

func (s onlyKeys) readPage(ctx context.Context, partition int, lookup *KeyLookup) (events []rheo.Event, more bool, err error) {
	sequences, err := s.LocateKeys(ctx, partition, *lookup)
	if err != nil || len(sequences) == 0 {
		return nil, false, err
	}
	slices.Sort(sequences)
	sequences = slices.Compact(sequences)
	n := min(len(sequences), lookup.Limit)
	if lookup.Descending {
		slices.Reverse(sequences)
		lookup.Last = sequences[n-1] - 1
	} else {
		lookup.First = sequences[n-1] + 1
	}
	events, err = s.ReadEach(ctx, partition, sequences[:n])
	return events, n == lookup.Limit && lookup.First <= lookup.Last, err
}
