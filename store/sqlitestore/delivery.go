package sqlitestore

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// Package delivery has the rules for fetching, renewing and settling, and this file is its SQLite storage. A group's
// progress in a partition is one row, the ledger, which changes inside a write transaction. An idle consumer only reads
// which partitions are due, so it never takes the write lock.

// groupStorage is a [delivery.Locker] whose lock is the write transaction. A fetch reads its events after the commit,
// so as not to hold up other writers.
type groupStorage struct {
	eventSource
	store *sqliteStore
	group *group
}

func (s *sqliteStore) findDelivery(ctx context.Context, stream, name string, fresh bool) (*delivery.Group, error) {
	g, err := s.group(ctx, stream, name)
	if err == nil && fresh {
		g.outdated.Store(true)
		g, err = s.group(ctx, stream, name)
	}
	if err != nil {
		return nil, err
	}
	storage := &groupStorage{eventSource{g.stream, s.session}, s, g}
	g.openDelivery.Do(func() {
		g.delivery = s.NewGroup(nil, delivery.Options{Name: name, ID: g.identity, Partitions: g.stream.config.Partitions})
	})
	return g.delivery.With(storage), nil // the storage is per call, because s may be bound to a user's transaction
}

// Now implements [delivery.Storage].
func (g *groupStorage) Now(context.Context) (time.Time, error) { return g.store.now(), nil }

// Load implements [delivery.Storage].
func (g *groupStorage) Load(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	if q.Due != nil {
		return g.findDue(ctx, g.session, q)
	}
	s := delivery.Snapshot{Now: g.store.now()}
	var r delivery.Row
	err := g.session.queryRows(ctx, "ledgers", []any{&r.Partition, &r.Cursor, &r.Encoded, &r.First, &r.Last}, func() error {
		if _, isWanted := slices.BinarySearch(q.Partitions, r.Partition); isWanted {
			s.Rows = append(s.Rows, r)
		}
		return nil
	}, g.group.id)
	return s, err
}

// findDue returns the partitions that may have something to fetch, without their ledgers.
func (g *groupStorage) findDue(ctx context.Context, from *session, q *delivery.Query) (delivery.Snapshot, error) {
	s := delivery.Snapshot{Now: g.store.now()}
	due := make(map[int]delivery.Row)
	r := delivery.Row{IsOmitted: true}
	var isDue bool
	var config string
	err := from.queryRows(ctx, "due-partitions", []any{&r.Partition, &isDue, &r.Cursor, &r.First, &r.Last, &config}, func() error {
		if r.Partition == 0 { // always returned, because it carries the group's configuration
			s.Config = config
		}
		if isDue {
			due[r.Partition] = r
		}
		return nil
	}, s.Now.UnixMicro()+q.Due.Ahead, g.group.id)
	if err == nil && s.Config == "" {
		err = storeparts.ErrNoGroup
	}
	for p := range q.InTurn() {
		if r, isDue := due[p]; isDue && !s.Add(q, r) {
			break
		}
	}
	return s, err
}

// Lock implements [delivery.Locker].
func (g *groupStorage) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	return g.store.write(ctx, func(ctx context.Context, tx *transaction) error {
		s, err := g.readSnapshot(ctx, tx, q)
		if err != nil {
			return err
		}
		w, err := plan(ctx, s)
		if w == nil {
			return err
		}
		for _, c := range w.Changes {
			tx.replaceLedger(g.group, c.Partition, &openLedger{Ledger: c.Ledger, revision: c.NewVersion, config: s.Config})
			if err := tx.writeWaiting(ctx, g.group, c.Partition, c.Waiting); err != nil {
				return err
			}
			for _, r := range c.Revived {
				if err := g.group.removeDeadLetters(ctx, tx, c.Partition, r.From, min(r.To, maxSequence)); err != nil {
					return err
				}
			}
			if err := g.group.addDeadLetters(ctx, tx, c.Partition, c.Rejected, s.Now); err != nil {
				return err
			}
		}
		if w.Wakes {
			g.store.signalAvailable(tx, g.stream)
		}
		return nil
	})
}

// readSnapshot reads the query's ledgers, including changes that earlier calls have made in this transaction.
func (g *groupStorage) readSnapshot(ctx context.Context, tx *transaction, q *delivery.Query) (s delivery.Snapshot, err error) {
	if q.Due != nil && g.stream.config.Partitions > 1 {
		if s, err = g.findDue(ctx, tx.session, q); err != nil {
			return s, err
		}
	} else {
		s.Now = g.store.now()
		s.Rows = make([]delivery.Row, len(q.Partitions))
		for i, p := range q.Partitions {
			s.Rows[i].Partition = p
		}
	}
	s.Reader = eventSource{g.stream, tx.session}
	for i := range s.Rows {
		r := &s.Rows[i]
		l, err := tx.loadLedger(ctx, g.group, r.Partition)
		if err != nil && (l == nil || !q.Resets) {
			return s, err
		}
		*r = delivery.Row{Partition: r.Partition, Version: l.revision, Ledger: l.Ledger}
		s.Config = l.config
		if q.WithBounds {
			ends, err := tx.loadPartition(ctx, g.stream, r.Partition)
			if err != nil {
				return s, err
			}
			r.First = ends.first
			r.Last = ends.last
		}
		if r.Dead, err = g.group.deadLettersIn(ctx, tx.session, r.Partition, delivery.RangesIn(q.Dead, r.Partition)); err != nil {
			return s, err
		}
	}
	return s, nil
}

// signalAvailable records that some of the stream's events are available again, and wakes consumers after the commit.
func (s *sqliteStore) signalAvailable(tx *transaction, st *stream) {
	tx.signals[st]++
	tx.afterCommit = append(tx.afterCommit, func() { s.watcher.wakeConsumers(st.name, 1) })
}

// Select implements [delivery.Storage].
func (g *groupStorage) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	plan := storequery.PlanQuery(store.QueryRequest{Where: where}, g.stream.config.Partitions)
	log := &source{stream: g.stream, session: g.session, condition: newCondition(&plan), chunkSize: min(limit, maxChunk)}
	return delivery.SelectEach(where, ranges, limit, func(r delivery.Range) iter.Seq2[*rheo.Event, error] {
		return log.Walk(ctx, r.Partition, r.From, r.To, false)
	})
}

// eventSource is a [delivery.Reader].
type eventSource struct {
	stream  *stream
	session *session
}

var errEnough = errors.New("the fetch has enough events")

// Read implements [delivery.Reader]. It merges ranges that are close together, because reading the few events between
// them is faster than running another statement.
func (s eventSource) Read(ctx context.Context, r delivery.ReadRequest) error {
	const maxGap = 16
	statement := "leased-events"
	reader := newEventReader(s.stream)
	if r.KeysOnly {
		statement = "keys"
	}
	var e rheo.Event
	receive := func() (err error) {
		e, err = reader.decode()
		if err == nil && !r.Receive(&e) {
			err = errEnough
		}
		return err
	}
	for ranges := r.Ranges; len(ranges) > 0; {
		p := ranges[0].Partition
		n := 1
		for n < len(ranges) && ranges[n].Partition == p && ranges[n].From-ranges[n-1].To <= maxGap {
			n++
		}
		err := s.session.queryRows(ctx, statement, reader.dest, receive, s.stream.placeOf(p, ranges[0].From), s.stream.placeOf(p, ranges[n-1].To))
		if errors.Is(err, errEnough) {
			break
		}
		if err != nil {
			return err
		}
		ranges = ranges[n:]
	}
	return nil
}
