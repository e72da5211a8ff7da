package memstore

import (
	"context"
	"iter"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Fetch implements [rheo.Store].
func (m *memStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	s, g, err := m.findGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	now := m.now()
	if g.isPaused(now) {
		return nil, store.FetchReport{}, nil
	}
	fetch := storekit.NewFetch(r, g.settings(), now)
	var deliveries []*rheo.Delivery
	for _, p := range fetch.Order(g.turn.Add(1)) {
		partition := s.partitions[p]
		claimed, err := g.progress[p].claimEvents(fetch, partition, now)
		if err != nil {
			return nil, fetch.Report(), err
		}
		fetch.Took(p, claimed)
		if len(claimed.Spans) > 0 {
			v := partition.view() // again, because a replayed event may have been appended since the first look
			deliveries = fetch.Deliveries(deliveries, p, claimed.Spans, func(sequence int64, e *rheo.Event) {
				*e, _ = partition.findEvent(v, sequence)
			})
		}
		if fetch.Done() {
			break
		}
	}
	report := fetch.Report()
	deliveries, err = storekit.SkipMissing(ctx, r, deliveries, &report, m.Settle)
	return deliveries, report, err
}

func (pr *progress) claimEvents(fetch *storekit.Fetch, p *partition, now time.Time) (ledger.Claimed, error) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	v := p.view()
	selection, err := fetch.SelectEvents(pr.ledger.Cursor(), v.last(), func(first, last int64) iter.Seq2[*rheo.Event, error] {
		return v.walkEvents(first, last, false)
	})
	if err != nil {
		return ledger.Claimed{}, err
	}
	log := storekit.PartitionLog{First: v.first, Last: v.last(), Selection: selection, Keys: &pr.keys}
	err = fetch.LearnKeys(&pr.keys, pr.ledger, log, func(first, last int64) iter.Seq2[*rheo.Event, error] {
		return p.walkKept(v, first, last)
	})
	if err != nil {
		return ledger.Claimed{}, err
	}
	claimed := fetch.Apply(pr.ledger, log)
	pr.addDeadLetters(claimed.Dead, now)
	return claimed, nil
}
