package mysqlstore

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// Package delivery decides how fetches, renewals and settlements change a ledger, the row with a group's progress in
// one partition. This file connects it to the store and reads ledgers without locks. delivery_lock.go locks ledgers,
// delivery_write.go writes them, and delivery_events.go reads events.
//
// A single statement, due-ledgers, returns the ledgers along with the time, the group's configuration and the log's
// bounds. Idle consumers run it constantly, so extend that statement instead of sending a second one. TestRoundTrips
// and TestRowsRead count its cost.

// Limits on the size, in bytes, of the ledgers that due-ledgers returns.
const (
	sendAllLedgers   = math.MaxInt32
	sendSmallLedgers = 4096 // for polls, which have probably cached any larger ledger
	sendNoLedgers    = -1
)

// groupStorage is a [delivery.Locker] and a [delivery.Swapper].
type groupStorage struct {
	eventSource
	group *group
}

// Fetch implements [rheo.Store].
func (m *mysqlStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := m.Engine.Fetch(ctx, r)
	// With notifications disabled, nothing would wake a consumer that waits because no events are left.
	report.LeavesNothing = report.LeavesNothing && m.options.WatchInterval >= 0
	m.watcher.hubs.NoteFetch(&r, len(deliveries), &report, err)
	return deliveries, report, err
}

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
func (g *groupStorage) Load(ctx context.Context, q *delivery.Query) (s delivery.Snapshot, err error) {
	if len(q.Notes) == 0 {
		return g.loadLedgers(ctx, q)
	}
	err = g.session.readWithNotes(ctx, func() (ledgers []groupLedger, err error) {
		s, err = g.loadLedgers(ctx, q)
		for i := range s.Rows {
			ledgers = append(ledgers, groupLedger{g.group.id, &s.Rows[i]})
		}
		return ledgers, err
	})
	return s, err
}

// loadLedgers is like Load, but omits the acknowledgements that transactions have recorded outside the ledgers.
func (g *groupStorage) loadLedgers(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	m := g.session.store
	condition := newClause("TRUE")
	maxBytes := sendAllLedgers
	if q.Due != nil {
		condition = m.newStatement("is-due", m.nowInSQL(), q.Due.Ahead)
		if len(q.Due.Cached) > 0 {
			maxBytes = sendSmallLedgers
		}
	}
	s, hasStaged, err := g.group.readSnapshot(ctx, g.session, q, condition, maxBytes)
	if err != nil || !hasStaged {
		return s, err
	}
	// Move the events of committed transactions into the log (tx_sequence.go), so that this fetch finds them.
	needsNewRead, err := g.stream.mover.MoveForRead(store.AllowPending(ctx))
	if err != nil || !needsNewRead {
		return s, err
	}
	s, _, err = g.group.readSnapshot(ctx, g.session, q, condition, maxBytes)
	return s, err
}

// readSnapshot reads the query's ledgers that meet the condition, without locking them. A ledger larger than maxBytes
// is returned without its encoded value.
func (g *group) readSnapshot(
	ctx context.Context, from *session, q *delivery.Query, condition clause, maxBytes int,
) (s delivery.Snapshot, hasStaged bool, err error) {
	query := func(read clause) ([]snapshotRow, error) { return queryStatement(ctx, from, scanSnapshotRow, read) }
	return g.querySnapshot(from.store, q, condition, maxBytes, query)
}

// snapshotRow is a result row of due-ledgers. The row for partition 0 is always returned, because it carries the
// group-wide values.
type snapshotRow struct {
	delivery.Row
	isSelected bool // the ledger meets the condition

	now          int64
	config       string
	hasStaged    bool // the stream has committed events that have no sequence yet
	sumOfCursors int64
}

func scanSnapshotRow(rows *sql.Rows, r *snapshotRow) error {
	return rows.Scan(&r.Partition, &r.Version, &r.Cursor, &r.Encoded, &r.First, &r.Last, &r.isSelected, &r.now, &r.config, &r.hasStaged, &r.sumOfCursors)
}

// querySnapshot is like readSnapshot, but lets the caller send the statement.
func (g *group) querySnapshot(
	m *mysqlStore, q *delivery.Query, condition clause, maxBytes int, query func(clause) ([]snapshotRow, error),
) (s delivery.Snapshot, hasStaged bool, err error) {
	// The sum of the cursors shows whether other processes are fetching, in which case this one needn't react to every
	// notification.
	fetchesWholeGroup := q.Due != nil && len(q.Partitions) == g.stream.partitions
	sumOfCursors := newClause("l.cursor_seq")
	if fetchesWholeGroup && g.stream.partitions > 1 {
		sumOfCursors = m.newStatement("sum-of-cursors", g.id)
	}
	sent := time.Now()
	rows, err := query(m.newStatement("due-ledgers", g.stream.id, g.id, m.nowInSQL(), condition, maxBytes, sumOfCursors))
	if fetchesWholeGroup && len(rows) > 0 {
		m.watcher.hubs.NoteCursors(g.stream.name, g.name, rows[0].sumOfCursors)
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
			describeStored(&r.Row)
			s.Rows = append(s.Rows, r.Row)
		}
	}
	if err != nil {
		return s, false, err
	}
	if s.Config == "" {
		return s, false, storeparts.ErrNoGroup
	}
	return s, hasStaged, nil
}

// Settle implements [rheo.Store]. Once this process has added many dead letters, it calls Groups to save their count,
// so that the next reader doesn't have to count them all.
func (m *mysqlStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	results, err := m.settleUnlocked(ctx, r)
	if err != nil {
		return results, err
	}
	g := m.cachedGroup(r.Stream, r.Group)
	if g == nil {
		return results, nil
	}
	g.forecast.noteSettlements(r.Settlements)
	if g.addedLetters.Load() >= manyLetters {
		g.addedLetters.Store(0)
		_, _ = m.Groups(store.AllowPending(ctx), r.Stream, r.Group) // the settlements have already succeeded
	}
	return results, nil
}
