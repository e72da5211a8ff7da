package storekit

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// A consumer whose group has limits asks for [store.Turns], which names keys. Package waiting knows only lanes, which
// are hashes of keys. This file translates between the two.

// describeTurns returns what package waiting needs of [store.FetchRequest].Turns, or nil if keys take no turns in this fetch.
func (f *Fetch) describeTurns() *waiting.Turns {
	if !f.takesTurns() {
		return nil
	}
	asked := f.request.Turns
	turns := &waiting.Turns{New: asked.New, PerKey: asked.PerKey, Closed: make(map[int64]int64, len(asked.Closed))}
	for key, until := range asked.Closed {
		turns.Closed[int64(HashKey(key))] = until
	}
	return turns
}

func (f *Fetch) takesTurns() bool {
	return f.request.Turns != nil && !f.request.Alone && !f.group.Ordered
}

// countLeasable returns how many more events the fetch may lease.
func (f *Fetch) countLeasable() int {
	if f.request.Turns != nil && f.request.Turns.PerKey == 0 {
		return 0
	}
	return f.missing
}

// countWantedNew returns how many new events of a partition the fetch still has a use for.
func (f *Fetch) countWantedNew() int {
	if f.takesTurns() {
		return f.request.CountWantedNew()
	}
	return f.missing
}

// OpenKeys is [RepairWithRows] for [store.OpenKeys]. Here the ranges, and Rest of the result, only say where to go on. After an error, the ledger is of
// no use.
func OpenKeys(ctx context.Context, l *ledger.Ledger, source waiting.Source, keys []string, ranges []store.Range, now time.Time) (Repaired, error) {
	if len(ranges) == 0 {
		return Repaired{}, nil
	}
	w, opened, next, err := waiting.OpenLanes(ctx, l, source, listLanes(keys), ranges[0].From, now.UnixMicro())
	repaired := Repaired{Count: opened, Waiting: w}
	if next != 0 {
		repaired.Rest = []store.Range{{From: next, To: math.MaxInt64}}
	}
	return repaired, err
}

// listLanes returns the lanes of the keys, ascending.
func listLanes(keys []string) []int64 {
	lanes := make([]int64, len(keys))
	for i, key := range keys {
		lanes[i] = int64(HashKey(key))
	}
	slices.Sort(lanes)
	return slices.Compact(lanes)
}
