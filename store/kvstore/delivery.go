package kvstore

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// Package delivery implements fetching and settling on ledgers (a group's progress in one partition). This file runs
// each of its operations in one transaction, which reads the ledgers, lets package delivery plan a change, and writes
// the result. No other lock is needed, because the transaction is serializable.

// groupStorage implements [delivery.Locker] and [delivery.WaitingReader], with one transaction per call.
type groupStorage struct {
	store  *kvStore
	name   store.GroupName
	prefix string // distinguishes this group from a recreated one with the same name
}

// findDelivery is a [delivery.Finder].
func (k *kvStore) findDelivery(ctx context.Context, stream, name string, fresh bool) (*delivery.Group, error) {
	key := store.GroupName{Stream: stream, Group: name}
	if fresh {
		k.groups.Delete(key)
	}
	if cached, ok := k.groups.Load(key); ok {
		return cached.(*delivery.Group), ctx.Err()
	}
	found, err := withGroup(ctx, k.db.View, stream, name, func(g *group) (*delivery.Group, error) {
		options := delivery.Options{Name: name, ID: g.identity(), Partitions: g.stream.Config.Partitions}
		return k.NewGroup(&groupStorage{k, key, g.Prefix}, options), nil
	})
	if err == nil {
		k.groups.Store(key, found)
	}
	return found, err
}

func runOnGroup[T any](ctx context.Context, s *groupStorage, begin beginFunc, run func(*group) (T, error)) (T, error) {
	return withGroup(ctx, begin, s.name.Stream, s.name.Group, func(g *group) (none T, _ error) {
		if g.Prefix != s.prefix {
			return none, storeparts.ErrNoGroup
		}
		return run(g)
	})
}

// Now implements [delivery.Storage].
func (s *groupStorage) Now(ctx context.Context) (time.Time, error) {
	return runTx(ctx, s.store.db.View, func(t *transaction) (time.Time, error) { return t.now, nil })
}

// Load implements [delivery.Storage].
func (s *groupStorage) Load(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	return runOnGroup(ctx, s, s.store.db.View, func(g *group) (delivery.Snapshot, error) { return g.readSnapshot(q), nil })
}

func (g *group) readSnapshot(q *delivery.Query) delivery.Snapshot {
	s := delivery.Snapshot{Now: g.tx.now, Config: g.Config.AddAnnounced(delivery.EncodeConfig(g.Config.GroupConfig, g.Pause))}
	for p := range q.InTurn() {
		errBefore := g.tx.err
		row := delivery.Row{Partition: p, Ledger: g.getLedger(p)}
		// The ledger is damaged, but this operation replaces it anyway, so continue with an empty one.
		if q.Resets && errors.Is(g.tx.err, rheo.ErrRefused) {
			g.tx.err = errBefore
			row.Ledger = ledger.New(0)
		}
		if q.WithBounds {
			b := g.stream.getBounds(p)
			row.Cursor = row.Ledger.Cursor()
			row.First = b.First
			row.Last = b.Last
		}
		row.Dead = storeparts.RangesOf(g.findDeadLetters(p, delivery.RangesIn(q.Dead, p)...))
		if q.Wants(row.Ledger, row.Last, s.Now) && !s.Add(q, row) {
			break
		}
	}
	return s
}

// Lock implements [delivery.Locker].
func (s *groupStorage) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	wakes, err := runOnGroup(ctx, s, s.store.db.Update, func(g *group) (bool, error) {
		snapshot := g.readSnapshot(q)
		snapshot.Reader = (lockedReader{g.stream, g})
		if g.tx.err != nil {
			return false, g.tx.err
		}
		w, err := plan(ctx, snapshot)
		if w == nil {
			return false, err
		}
		for _, c := range w.Changes {
			if q.Resets {
				g.abandonRows(c.Partition)
			}
			g.putRows(c.Partition, c.Waiting)
			g.removeDeadLetters(c.Partition, c.Revived...)
			g.putLedger(c.Partition, c.Ledger, c.Rejected...)
		}
		return w.Wakes, g.stream.Read(ctx, w.Leased)
	})
	if wakes {
		s.store.hubs.Stream(s.name.Stream).Wake()
	}
	return err
}

// Read implements [delivery.Reader].
func (s *groupStorage) Read(ctx context.Context, r delivery.ReadRequest) error {
	_, err := runOnGroup(ctx, s, s.store.db.View, func(g *group) (struct{}, error) { return struct{}{}, g.stream.Read(ctx, r) })
	return err
}

// Read implements [delivery.Reader].
func (s *stream) Read(_ context.Context, r delivery.ReadRequest) error {
	for _, wanted := range r.Ranges {
		for sequence := wanted.From; sequence <= wanted.To; sequence++ {
			if e := s.getEvent(wanted.Partition, sequence); e.ID != "" && !r.Receive(&e) {
				return s.tx.err
			}
		}
	}
	return s.tx.err
}

// Select implements [delivery.Storage].
func (s *groupStorage) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	return runOnGroup(ctx, s, s.store.db.View, func(g *group) ([]*ledger.Selection, error) {
		return delivery.SelectEach(where, ranges, limit, func(r delivery.Range) iter.Seq2[*rheo.Event, error] {
			return g.stream.walkEvents(r.Partition, r.From, r.To)
		})
	})
}
