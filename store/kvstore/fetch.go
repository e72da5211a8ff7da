package kvstore

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// fetchMemory has what this process remembers between the fetches of a group. Losing it does no harm.
type fetchMemory struct {
	turn atomic.Uint64
	keys sync.Map // key of a ledger → *storekit.KeyMemory
}

// takeKeys removes the keys from the memory while a fetch uses them, so that no lock is held during I/O.
func (m *fetchMemory) takeKeys(ledgerKey string) *storekit.KeyMemory {
	if keys, ok := m.keys.LoadAndDelete(ledgerKey); ok {
		return keys.(*storekit.KeyMemory)
	}
	return new(storekit.KeyMemory)
}

// Fetch implements [rheo.Store].
func (k *kvStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	found, _ := k.fetches.LoadOrStore(store.GroupName{Stream: r.Stream, Group: r.Group}, new(fetchMemory))
	memory := found.(*fetchMemory)
	turn := memory.turn.Add(1)
	var fetch *storekit.Fetch
	deliveries, err := withGroup(ctx, k.db.Update, r.Stream, r.Group, func(g *group) (leased []*rheo.Delivery, _ error) {
		fetch = storekit.NewFetch(r, g.planSettings(), g.tx.now)
		if g.Pause.IsActive(g.tx.now) {
			return nil, nil
		}
		for _, p := range fetch.Order(turn) {
			if leased = append(leased, g.claimEvents(fetch, memory, p)...); fetch.Done() {
				break
			}
		}
		return leased, nil
	})
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	report := fetch.Report()
	deliveries, err = storekit.SkipMissing(ctx, r, deliveries, &report, k.Settle)
	return deliveries, report, err
}

func (g *group) claimEvents(fetch *storekit.Fetch, memory *fetchMemory, p int) []*rheo.Delivery {
	l, b := g.getLedger(p), g.stream.getBounds(p)
	walk := func(first, last int64) iter.Seq2[*rheo.Event, error] { return g.stream.walkEvents(p, first, last) }
	selection, err := fetch.SelectEvents(max(l.Cursor(), b.First-1), b.Last, walk)
	g.tx.noteError(err)
	log := storekit.PartitionLog{First: b.First, Last: b.Last, Selection: selection, Keys: memory.takeKeys(g.ledgerKey(p))}
	g.tx.noteError(fetch.LearnKeys(log.Keys, l, log, walk))
	claimed := fetch.Apply(l, log)
	if g.tx.err == nil { // a failed read would look like an event without a key
		memory.keys.Store(g.ledgerKey(p), log.Keys)
	}
	if claimed.Changed() {
		g.putLedger(p, l, claimed.Dead...)
	}
	fetch.Took(p, claimed)
	return fetch.Deliveries(nil, p, claimed.Spans, func(sequence int64, e *rheo.Event) { *e = g.stream.getEvent(p, sequence) })
}
