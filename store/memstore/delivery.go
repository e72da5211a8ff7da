package memstore

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// Package delivery implements fetching and settling on ledgers (a group's progress in one partition). This file is the
// simplest way to connect a store to it: lock the ledgers, let package delivery plan a change, and save the result.
// Read it first if you are writing your own store.

// groupStorage implements [delivery.Locker] and [delivery.WaitingReader].
type groupStorage struct {
	store  *memStore
	stream *stream
	group  *group
}

// findDelivery is a [delivery.Finder].
func (m *memStore) findDelivery(ctx context.Context, stream, name string, _ bool) (*delivery.Group, error) {
	_, g, err := m.findGroup(ctx, stream, name)
	if err != nil {
		return nil, err
	}
	return g.delivery, nil
}

// Now implements [delivery.Storage].
func (g *groupStorage) Now(context.Context) (time.Time, error) { return g.store.now(), nil }

// Load implements [delivery.Storage].
func (g *groupStorage) Load(_ context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	s := delivery.Snapshot{Now: g.store.now(), Config: g.group.encodedConfig()}
	for p := range q.InTurn() {
		pr := g.group.progress[p]
		pr.mu.Lock()
		row := g.newRow(p)
		isWanted := q.Wants(row.Ledger, row.Last, s.Now)
		row.Ledger = nil
		row.IsOmitted = q.Due != nil
		if !row.IsOmitted {
			row.Ledger = pr.ledger.Clone()
		}
		pr.mu.Unlock()
		if isWanted && !s.Add(q, row) {
			break
		}
	}
	return s, nil
}

// newRow describes a partition to package delivery, sharing the ledger rather than copying it. The caller must hold the
// lock on the partition's progress.
func (g *groupStorage) newRow(partition int) delivery.Row {
	pr := g.group.progress[partition]
	v := g.stream.partitions[partition].view()
	return delivery.Row{Partition: partition, Version: pr.version, Cursor: pr.ledger.Cursor(), Ledger: pr.ledger, First: v.first, Last: v.last()}
}

// Lock implements [delivery.Locker].
func (g *groupStorage) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	if q.Reopens {
		g.stream.trimMu.RLock()
		defer g.stream.trimMu.RUnlock()
	}
	var s delivery.Snapshot
	partitions := q.Partitions
	if q.Due != nil && len(partitions) > 1 { // a fetch locks only the partitions that have work
		s, _ = g.Load(ctx, q) // never fails
		partitions = make([]int, len(s.Rows))
		for i := range s.Rows {
			partitions[i] = s.Rows[i].Partition
		}
		slices.Sort(partitions)
		s.Rows = s.Rows[:0]
	}
	defer func() {
		for _, p := range partitions {
			g.group.progress[p].mu.Unlock()
		}
	}()
	for _, p := range partitions {
		pr := g.group.progress[p]
		pr.mu.Lock()
		row := g.newRow(p)
		row.Dead = pr.deadIn(delivery.RangesIn(q.Dead, p))
		s.Rows = append(s.Rows, row)
	}
	s.Now = g.store.now()
	s.Config = g.group.encodedConfig()
	w, err := plan(ctx, s)
	if w == nil {
		return err
	}
	for _, c := range w.Changes {
		pr := g.group.progress[c.Partition]
		if c.Ledger.Rows().Count == 0 && pr.ledger.Rows().Count > 0 {
			// A seek replaces the ledger without removing the events that had overflowed into pr.rows, so clear those
			// with an empty write.
			c.Waiting = new(waiting.Write)
		}
		pr.ledger = c.Ledger
		pr.version = c.NewVersion
		pr.rows.Apply(c.Waiting)
		pr.removeDeadLetters(c.Revived)
		pr.addDeadLetters(c.Rejected, s.Now)
	}
	if w.Wakes {
		g.stream.watchers.Wake()
	}
	return nil
}

// Waiting implements [delivery.WaitingReader].
func (g *groupStorage) Waiting(partition int) waiting.Source {
	return &g.group.progress[partition].rows
}

// Read implements [delivery.Reader].
func (g *groupStorage) Read(_ context.Context, r delivery.ReadRequest) error {
	var e rheo.Event
	for _, wanted := range r.Ranges {
		p := g.stream.partitions[wanted.Partition]
		v := p.view()
		for sequence := wanted.From; sequence <= min(wanted.To, v.last()); sequence++ {
			isFound := true
			if r.KeysOnly && sequence >= v.first {
				e = *v.event(sequence)
			} else {
				e, isFound = p.findEvent(v, sequence)
			}
			if isFound && !r.Receive(&e) {
				return nil
			}
		}
	}
	return nil
}

// Select implements [delivery.Storage].
func (g *groupStorage) Select(_ context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	return delivery.SelectEach(where, ranges, limit, func(r delivery.Range) iter.Seq2[*rheo.Event, error] {
		return g.stream.partitions[r.Partition].view().walkEvents(r.From, r.To, false)
	})
}
