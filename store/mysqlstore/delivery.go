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

// Package delivery decides what fetches, renewals and settlements do. This file is its storage on MySQL: it reads
// the ledgers, which are one row for each group and partition. delivery_lock.go locks them, and delivery_write.go writes them.

// groupStorage is a [delivery.Locker] and a [delivery.Swapper].
type groupStorage struct {
	eventSource
	group *group
}

// Fetch implements [rheo.Store].
func (m *mysqlStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := m.Engine.Fetch(ctx, r)
	m.watcher.hubs.NoteFetch(&r, len(deliveries), &report, err)
	return deliveries, report, err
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
	query := func(read clause) ([]snapshotRow, error) { return queryStatement(ctx, from, scanSnapshotRow, read) }
	return g.querySnapshot(from.store, q, condition, maxBytes, query)
}

// snapshotRow is a row of the statement due-ledgers.
type snapshotRow struct {
	delivery.Row
	isSelected bool
	now        int64
	config     string
	hasStaged  bool
	cursors    int64
}

func scanSnapshotRow(rows *sql.Rows, r *snapshotRow) error {
	return rows.Scan(&r.Partition, &r.Version, &r.Cursor, &r.Encoded, &r.First, &r.Last, &r.isSelected, &r.now, &r.config, &r.hasStaged, &r.cursors)
}

// querySnapshot is readSnapshot with a function that runs the statement.
func (g *group) querySnapshot(
	m *mysqlStore, q *delivery.Query, condition clause, maxBytes int, query func(clause) ([]snapshotRow, error),
) (s delivery.Snapshot, hasStaged bool, err error) {
	isWholeFetch := q.Due != nil && len(q.Partitions) == g.stream.partitions
	cursors := newClause("l.cursor_seq")
	if isWholeFetch && g.stream.partitions > 1 {
		cursors = m.newStatement("sum-of-cursors", g.id)
	}
	sent := time.Now()
	rows, err := query(m.newStatement("due-ledgers", g.stream.id, g.id, m.nowInSQL(), condition, maxBytes, cursors))
	if isWholeFetch && len(rows) > 0 {
		m.watcher.hubs.NoteCursors(g.stream.name, g.name, rows[0].cursors)
	}
	for i := range rows {
		r := &rows[i]
		if r.Partition == 0 {
			s.Now = m.clock.AddSample(sent, r.now)
			s.Config = r.config
			hasStaged = r.hasStaged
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

func (g *groupStorage) wakeAfter(w *delivery.Write, err error) {
	if err == nil && w != nil && w.Wakes {
		g.session.store.watcher.wakeStream(g.stream.name)
	}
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
