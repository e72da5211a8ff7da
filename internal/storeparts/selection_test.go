package storeparts_test

import (
	"iter"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

func TestSelectTogetherAgreesWithSingleSelections(t *testing.T) {
	where := []store.Predicate{{Field: "type", Op: "=", Values: []any{"a"}}}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		ranges := make(map[int]store.Range)
		var log []rheo.Event
		for partition := random.IntN(3); partition < 8; partition += 1 + random.IntN(3) {
			ranges[partition] = store.Range{From: 5, To: 5 + random.Int64N(10)}
			for sequence := int64(5); sequence <= ranges[partition].To; sequence++ {
				log = append(log, rheo.Event{Partition: partition, Sequence: sequence, Type: string('a' + random.Int32N(2)), Payload: []byte("1")})
			}
		}
		walks := 0
		walk := func(within map[int]store.Range) iter.Seq2[*rheo.Event, error] {
			walks++
			return func(yield func(*rheo.Event, error) bool) {
				for i := range log {
					if _, ok := within[log[i].Partition]; ok && !yield(&log[i], nil) {
						return
					}
				}
			}
		}
		limit := 1 + random.IntN(14)
		got, err := storeparts.SelectTogether(where, ranges, limit, walk)
		if err != nil || limit > 10 && walks != 1 {
			t.Fatalf("seed %d: %d walks, %v", seed, walks, err)
		}
		for i, partition := range slices.Sorted(maps.Keys(ranges)) {
			r := ranges[partition]
			want, err := storeparts.Select(where, r.From-1, r.To, limit, walk(map[int]store.Range{partition: r}))
			if err != nil || !reflect.DeepEqual(got[i], want) {
				t.Fatalf("seed %d: partition %d has %+v, want %+v, %v", seed, partition, got[i], want, err)
			}
		}
	}
}
