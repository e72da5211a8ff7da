package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Package delivery decides what fetches, renewals and settlements do. This file is its storage on MySQL: it reads and
// locks the ledgers, which are one row for each group and partition. delivery_write.go writes them.

// groupStorage is a [delivery.Locker] and a [delivery.Swapper]. To swap one ledger without dead letters and waiting rows takes one round trip.
type groupStorage struct {
	eventSource
	group *group
}

// findDelivery is a [delivery.Finder].
func (m *mysqlStore) findDelivery(ctx context.Context, stream, name string, fresh bool) (*delivery.Group, error) {
	g, err := m.findGroup(ctx, stream, name, fresh, m.readGroup)
	if err != nil {
		return nil, err
	}
	return g.delivery, nil
}

// Now implements [delivery.Storage].
func (g *groupStorage) Now(ctx context.Context) (time.Time, error) {
	return g.session.store.databaseTime(ctx)
}

// Load implements [delivery.Storage].
func (g *groupStorage) Load(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	const maxSent = 4096 // the process has probably cached a larger ledger
	m := g.session.store
	condition := newClause("TRUE")
	maxBytes := math.MaxInt32
	if q.Due != nil {
		condition = m.newStatement("is-due", m.nowInSQL(), q.Due.Ahead)
		maxBytes = maxSent
	}
	s, hasStaged, err := g.group.readSnapshot(ctx, g.session, q, condition, maxBytes)
	if err == nil && hasStaged {
		var again bool
		again, err = g.stream.mover.MoveForRead(store.AllowPending(ctx))
		if again && err == nil {
			s, _, err = g.group.readSnapshot(ctx, g.session, q, condition, maxBytes)
		}
	}
	return s, err
}

// readSnapshot reads the rows of the query that meet a condition, without a lock. It omits ledgers of more than maxBytes.
func (g *group) readSnapshot(
	ctx context.Context, from *session, q *delivery.Query, condition clause, maxBytes int,
) (s delivery.Snapshot, hasStaged bool, err error) {
	type row struct {
		delivery.Row
		isSelected bool
		now        int64
		config     string
	}
	sent := time.Now()
	rows, err := queryRows(ctx, from, func(rows *sql.Rows, r *row) error {
		return rows.Scan(&r.Partition, &r.Version, &r.Cursor, &r.Encoded, &r.First, &r.Last, &r.isSelected, &r.now, &r.config, &hasStaged)
	}, "due-ledgers", g.stream.id, g.id, from.store.nowInSQL(), condition, maxBytes)
	for i := range rows {
		r := &rows[i]
		if r.Partition == 0 {
			s.Now = from.store.clock.AddSample(sent, r.now)
			s.Config = r.config
		}
		if _, isWanted := slices.BinarySearch(q.Partitions, r.Partition); isWanted && r.isSelected {
			r.IsOmitted = r.Encoded == nil
			s.Rows = append(s.Rows, r.Row)
		}
	}
	if err != nil || s.Config == "" {
		return s, false, cmp.Or(err, storekit.ErrNoGroup)
	}
	return s, hasStaged, nil
}

// Lock implements [delivery.Locker]. If events become open again, it locks the stream, so that Trim does not remove them.
func (g *groupStorage) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	m := g.session.store
	if q.Reopens {
		return m.changeStream(ctx, g.stream, func(tx *session) error { return g.group.changeLocked(ctx, tx, q, plan) })
	}
	form, err := m.findScriptForm(ctx)
	if err != nil {
		return err
	}
	var w *delivery.Write
	err = m.runTransaction(ctx, anyLevel, func(tx *session) (err error) {
		w, err = g.group.planLocked(ctx, tx, q, plan)
		if w == nil {
			return err
		}
		return g.group.writeLocked(ctx, tx, form, w)
	})
	g.wakeAfter(w, err)
	return err
}

func (g *groupStorage) wakeAfter(w *delivery.Write, err error) {
	if err == nil && w != nil && w.Wakes {
		g.session.store.watcher.wakeStream(g.stream.name)
	}
}

// changeLocked locks the rows of the ledgers in a transaction, changes the ledgers, and writes them.
func (g *group) changeLocked(ctx context.Context, tx *session, q *delivery.Query, plan delivery.Plan) error {
	w, err := g.planLocked(ctx, tx, q, plan)
	if w == nil {
		return err
	}
	return g.writeLocked(ctx, tx, oneByOne, w)
}

// planLocked locks the rows of the ledgers in a transaction, and returns what the plan wants to write. That may be nil.
func (g *group) planLocked(ctx context.Context, tx *session, q *delivery.Query, plan delivery.Plan) (*delivery.Write, error) {
	rows, err := queryRows(ctx, tx, func(rows *sql.Rows, r *delivery.Row) error {
		return rows.Scan(&r.Partition, &r.Version, &r.Cursor, &r.Encoded)
	}, "lock-ledgers", g.id, commaList(q.Partitions))
	if err != nil || len(rows) < len(q.Partitions) {
		return nil, cmp.Or(err, storekit.ErrNoGroup)
	}
	var s delivery.Snapshot
	if q.WithConfig || q.WithBounds { // in another statement, because the first read without a lock may make the snapshot of the transaction
		if s, _, err = g.readSnapshot(ctx, tx, q, newClause("l.part IN ($1)", commaList(q.Partitions)), -1); err != nil {
			return nil, err
		}
	}
	places, err := queryInRanges(ctx, tx, scanPlace, "dead-letters-in", g.id, groupRanges(q.Dead))
	if err != nil {
		return nil, err
	}
	dead := rangesOf(places)
	for i := range rows {
		r := &rows[i]
		if at := slices.IndexFunc(s.Rows, func(other delivery.Row) bool { return other.Partition == r.Partition }); at >= 0 {
			r.First = s.Rows[at].First
			r.Last = s.Rows[at].Last
		} else if q.WithBounds {
			return nil, storekit.ErrNoStream
		}
		r.Dead = dead[r.Partition]
	}
	s.Rows = rows
	s.Reader = eventSource{g.stream, tx}
	return plan(ctx, s)
}

// Select implements [delivery.Storage].
func (g *groupStorage) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	query := storekit.PlanQuery(store.QueryRequest{Where: where, Limit: limit}, g.stream.partitions)
	return delivery.SelectEach(where, ranges, limit, func(r delivery.Range) iter.Seq2[*rheo.Event, error] {
		query.Partitions = []int{r.Partition}
		query.After = r.From - 1
		query.Until = r.To
		return g.stream.walkEvents(ctx, g.session, query, g.session.store.throughIndex("PRIMARY"))
	})
}

// eventSource is a [delivery.Reader].
type eventSource struct {
	stream  *stream
	session *session
}

// Read implements [delivery.Reader].
func (s eventSource) Read(ctx context.Context, r delivery.ReadRequest) error {
	statements := []string{"read-events", "read-kept"} // Trim moves events in this direction
	if r.KeysOnly {
		statements = []string{"read-keys"}
	}
	missing := int64(0)
	hasRoom := true
	for _, wanted := range r.Ranges {
		missing += wanted.To - wanted.From + 1
	}
	var e rheo.Event
	scan := func(rows *sql.Rows, _ *struct{}) (err error) {
		e = (rheo.Event{})
		if hasRoom {
			err = s.stream.scanEvent(rows, &e)
			if err == nil {
				missing--
				hasRoom = r.Receive(&e)
			}
		}
		return err
	}
	for i := 0; i < len(statements) && missing > 0 && hasRoom; i++ {
		if _, err := queryInRanges(ctx, s.session, scan, statements[i], s.stream.id, groupRanges(r.Ranges)); err != nil {
			return err
		}
	}
	return nil
}

func groupRanges(ranges []delivery.Range) map[int][]store.Range {
	all := make(map[int][]store.Range)
	for _, r := range ranges {
		all[r.Partition] = append(all[r.Partition], store.Range{From: r.From, To: r.To})
	}
	return all
}
