package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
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
// writes the ledgers, which are one row for each group and partition. A swap is a single UPDATE with "WHERE version =
// 4711". If that changes no row, another process was faster.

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
	var w *delivery.Write
	run := func(tx *session) (err error) {
		w, err = g.group.changeLocked(ctx, tx, q, plan)
		return err
	}
	if q.Reopens {
		return m.changeStream(ctx, g.stream, run)
	}
	err := m.runTransaction(ctx, anyLevel, run)
	g.wakeAfter(w, err)
	return err
}

func (g *groupStorage) wakeAfter(w *delivery.Write, err error) {
	if err == nil && w != nil && w.Wakes {
		g.session.store.watcher.wakeStream(g.stream.name)
	}
}

// changeLocked locks the rows of the ledgers in a transaction, changes the ledgers, and writes them.
func (g *group) changeLocked(ctx context.Context, tx *session, q *delivery.Query, plan delivery.Plan) (*delivery.Write, error) {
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
	w, err := plan(ctx, s)
	if w == nil {
		return nil, err
	}
	return w, g.writeLedgers(ctx, tx, w, false)
}

var errOutdated = fmt.Errorf("%w: another process has changed the ledger; try again", rheo.ErrUnavailable)

// Swap implements [delivery.Swapper]. It writes all changes or none.
func (g *groupStorage) Swap(ctx context.Context, w *delivery.Write) (err error) {
	write := func(q *session) error { return g.group.writeLedgers(ctx, q, w, true) }
	if len(w.Changes) == 1 && len(w.Changes[0].Rejected) == 0 && w.Changes[0].Waiting == nil {
		err = write(g.session)
	} else {
		err = g.session.store.runTransaction(ctx, anyLevel, write)
	}
	if errors.Is(err, errOutdated) {
		return nil
	}
	for _, c := range w.Changes {
		c.Written = true
	}
	g.wakeAfter(w, err)
	return err
}

// writeLedgers writes ledgers with their waiting rows and dead letters. If a ledger has another version, it returns errOutdated. If checks is true,
// that also holds for the configuration and the end of the log.
func (g *group) writeLedgers(ctx context.Context, q *session, w *delivery.Write, checks bool) error {
	for _, c := range w.Changes {
		c.Encoded, _ = c.Ledger.MarshalBinary() // it never fails
	}
	for some := range splitBySize(w.Changes, func(c *delivery.Change) int { return len(c.Encoded) }) {
		partitions := make([]int, len(some))
		for i, c := range some {
			partitions[i] = c.Partition
		}
		each := func(value func(*delivery.Change) any) any {
			return byPartition(partitions, func(i int) any { return value(some[i]) })
		}
		var heldUntil any = 0
		if w.Ordered {
			heldUntil = each(func(c *delivery.Change) any { return c.Ledger.Held() })
		}
		isUnchanged := newClause("version = $1", each(func(c *delivery.Change) any { return c.Version }))
		if checks {
			isUnchanged = g.addChecks(q.store, isUnchanged, w.Config, some)
		}
		n, err := q.exec(ctx, "swap-ledgers", g.id, commaList(partitions), isUnchanged,
			each(func(c *delivery.Change) any { return c.NewVersion }),
			each(func(c *delivery.Change) any { return c.Ledger.Cursor() }),
			each(func(c *delivery.Change) any { return c.Ledger.Frontier() }),
			each(func(c *delivery.Change) any { return c.Ledger.Due() }),
			heldUntil,
			each(func(c *delivery.Change) any { return c.Encoded }))
		if err != nil || n < int64(len(some)) {
			return cmp.Or(err, errOutdated)
		}
	}
	if err := g.writeWaiting(ctx, q, w.Changes); err != nil {
		return err
	}
	if err := g.removeDeadLetters(ctx, q, w.Changes); err != nil {
		return err
	}
	return g.addDeadLetters(ctx, q, w.Changes)
}

// addChecks looks for the last event that a change counts on, because to read the row of the partition would wait for appends.
func (g *group) addChecks(m *mysqlStore, condition clause, config string, changes []*delivery.Change) clause {
	if config != "" {
		condition = m.newStatement("and-has-config", condition, g.id, []byte(config))
	}
	for _, c := range changes {
		if c.Passed > 0 {
			condition = m.newStatement("and-has-event", condition, g.stream.id, c.Partition, c.Passed)
		}
	}
	return condition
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
