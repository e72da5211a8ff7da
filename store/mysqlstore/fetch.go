package mysqlstore

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Fetch implements [rheo.Store]. It usually takes three round trips: it asks which partitions have something due, writes a ledger, and reads
// the events. While the group works through a backlog, most fetches leave out the first.
func (m *mysqlStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	ctx = store.AllowPending(ctx)
	f := &fetchCall{store: m, request: r}
	err := m.withGroup(ctx, r.Stream, r.Group, m.readGroup, func(g *group) error {
		f.group, f.turn = g, g.turn.Add(1)
		return f.leaseEvents(ctx)
	})
	if err != nil {
		if f.report.SuspectDue || len(f.report.Dead) > 0 {
			err = nil // the report says what has changed before the error, which the next fetch finds again
		}
		return nil, f.report, err
	}
	deliveries, err := f.readDeliveries(ctx)
	if err == nil {
		deliveries, err = storekit.SkipMissing(ctx, r, deliveries, &f.report, m.Settle)
	}
	if err != nil {
		err = partlyDone("events were leased, and are delivered again when the leases end", err)
	}
	return deliveries, f.report, err
}

// fetchCall is a fetch under way.
type fetchCall struct {
	store   *mysqlStore
	group   *group
	request store.FetchRequest
	turn    uint64 // another one for each fetch of the group
	writes  uint64 // the value of group.writes before the database was asked what is due
	plan    *storekit.Fetch
	claims  []claim
	report  store.FetchReport // of the claims that were written
}

// claim has the events that a fetch has claimed in one partition.
type claim struct {
	partition int
	ledger.Claimed
}

// dueRow is a partition that may have something to fetch.
type dueRow struct {
	ledgerRow
	log        storekit.PartitionLog
	isDue      bool
	now        int64
	config     []byte
	hasPending bool
}

func scanDue(rows *sql.Rows, r *dueRow) error {
	return rows.Scan(&r.partition, &r.version, &r.cursor, &r.encoded, &r.log.First, &r.log.Last, &r.isDue, &r.now, &r.config, &r.hasPending)
}

// leaseEvents claims events in a few partitions at a time, until it has leased or skipped some.
func (f *fetchCall) leaseEvents(ctx context.Context) error {
	if err := f.leaseCached(ctx); err != nil || f.hasResult() {
		return err
	}
	due, err := f.findDue(ctx)
	if err != nil {
		return err
	}
	for len(due) > 0 && !f.hasResult() {
		n := countLikely(due, f.request.Max)
		if err := f.leaseFrom(ctx, due[:n]); err != nil {
			return err
		}
		f.reportClaims()
		due = due[n:]
	}
	return nil
}

// hasResult reports whether the fetch can return, because it has leased or skipped events.
func (f *fetchCall) hasResult() bool {
	return f.report.Skipped > 0 || slices.ContainsFunc(f.claims, func(c claim) bool { return len(c.Spans) > 0 })
}

// reportClaims adds the claims to the report, after they were written.
func (f *fetchCall) reportClaims() {
	for _, c := range f.claims {
		storekit.AddClaimed(&f.report, c.partition, c.Claimed)
	}
}

// findDue returns the partitions that have something to fetch, in the order in which to try them. It also learns the time and the
// configuration of the group.
func (f *fetchCall) findDue(ctx context.Context) (due []*dueRow, err error) {
	g := f.group
	rows, err := f.readDue(ctx)
	if err == nil && rows[0].hasPending {
		var again bool
		if again, err = g.stream.mover.MoveForRead(ctx); again && err == nil {
			rows, err = f.readDue(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	now := f.store.clock.AddSample(time.Now(), rows[0].now)
	g.lastLook.Set(now)
	row := g.row.Load()
	if !bytes.Equal(rows[0].config, row.encoded) {
		row = &groupRow{id: g.id, encoded: rows[0].config}
		if err := row.decode(); err != nil {
			return nil, err
		}
		g.row.Store(row)
	}
	if row.config.Pause.IsActive(now) {
		return nil, nil
	}
	f.plan = storekit.NewFetch(f.request, g.currentPlan(), now)
	for _, partition := range f.plan.Order(f.turn) {
		if r := rows[partition]; r != nil && r.isDue {
			due = append(due, r)
		}
	}
	return due, nil
}

// readDue returns the rows by partition. There is always one for partition 0.
func (f *fetchCall) readDue(ctx context.Context) (map[int]*dueRow, error) {
	var ahead int64
	if f.request.Alone {
		ahead = ledger.SuspectDelay // a suspect may be hidden for so long
	}
	f.writes = f.group.writes.Load()
	now := f.store.nowInSQL()
	rows, err := queryRows(ctx, f.store.pool, scanDue, "due-ledgers", f.group.stream.id, f.group.id, now, f.store.newStatement("is-due", now, ahead))
	due := make(map[int]*dueRow, len(rows))
	for i := range rows {
		due[rows[i].partition] = &rows[i]
	}
	if err != nil || due[0] == nil {
		return nil, cmp.Or(err, storekit.ErrNoGroup)
	}
	return due, nil
}

// countLikely returns how many of the partitions probably have that many deliveries.
func countLikely(due []*dueRow, deliveries int) int {
	const maxPartitions = 64 // other calls wait for all of them
	n := 0
	for missing := int64(deliveries); missing > 0 && n < min(len(due), maxPartitions); n++ {
		missing -= max(1, due[n].log.Last-due[n].cursor)
	}
	return max(1, n)
}

// leaseFrom claims events in the partitions, and writes their ledgers.
func (f *fetchCall) leaseFrom(ctx context.Context, due []*dueRow) error {
	g := f.group
	partitions := make([]int, len(due))
	for i, r := range due {
		partitions[i] = r.partition
	}
	slices.Sort(partitions)
	if err := g.lockCached(ctx, partitions); err != nil {
		return err
	}
	defer g.unlockCached(partitions)
	for _, r := range due {
		if err := f.cacheLedger(&r.ledgerRow); err != nil {
			return err
		}
	}
	return f.store.changeLedgers(ctx, g, partitions, func(q *session, ascending []*ledgerUpdate) error {
		updates := make([]*ledgerUpdate, len(due))
		for i, r := range due {
			updates[i] = ascending[slices.Index(partitions, r.partition)]
		}
		return f.claimEvents(ctx, q, due, updates)
	})
}

// cacheLedger replaces the cached ledger by the row, unless they are the same, or this process has written the ledger after the row was read.
func (f *fetchCall) cacheLedger(row *ledgerRow) (err error) {
	c := &f.group.ledgers[row.partition]
	if c.ledger != nil && (c.version == row.version || c.written > f.writes) {
		return nil
	}
	c.ledger, c.version, c.last = nil, row.version, 0
	if row.encoded != nil {
		c.ledger, err = row.decode()
	}
	return err
}

// claimEvents claims events on the ledgers. There is an update for each row, in the same order.
func (f *fetchCall) claimEvents(ctx context.Context, q *session, due []*dueRow, updates []*ledgerUpdate) error {
	now, err := f.findLeaseStart(ctx, q)
	if err != nil {
		return err
	}
	f.plan, f.claims = storekit.NewFetch(f.request, f.group.currentPlan(), now), nil
	if err := f.selectEvents(ctx, q, due, updates); err != nil {
		return err
	}
	if err := f.learnKeys(ctx, q, due, updates); err != nil {
		return err
	}
	for i, u := range updates {
		claimed := f.plan.Apply(u.ledger, due[i].log)
		u.isChanged, u.dead = claimed.Changed(), claimed.Dead
		if u.isChanged {
			u.last = due[i].log.Last
		}
		f.claims = append(f.claims, claim{u.partition, claimed})
		f.plan.Took(u.partition, claimed)
		if f.plan.Done() {
			break
		}
	}
	return nil
}

// findLeaseStart returns the present time. The fetch may have waited long for its ledgers, and that must not shorten the leases. If it has waited
// for other processes, an estimate could lie before their leases.
func (f *fetchCall) findLeaseStart(ctx context.Context, q *session) (time.Time, error) {
	if q.inTransaction {
		return f.store.readTime(ctx, q)
	}
	return f.store.databaseTime(ctx)
}

// selectEvents finds the new events that the filter of the group selects, if it has one.
func (f *fetchCall) selectEvents(ctx context.Context, q *session, due []*dueRow, updates []*ledgerUpdate) (err error) {
	if !f.plan.HasFilter() || f.request.Alone {
		return nil
	}
	s := f.group.stream
	query := storekit.PlanQuery(store.QueryRequest{Where: f.request.Where, Limit: f.request.Max}, s.partitions)
	for i, r := range due {
		cursor := max(updates[i].ledger.Cursor(), r.log.First-1)
		r.log.Selection, err = f.plan.SelectEvents(cursor, r.log.Last, func(first, last int64) iter.Seq2[*rheo.Event, error] {
			query.Partitions, query.After, query.Until = []int{r.partition}, first-1, last
			return s.walkEvents(ctx, q, query, f.store.throughIndex("PRIMARY"))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// learnKeys reads the keys that the claims need and this process does not know, if the group needs any.
func (f *fetchCall) learnKeys(ctx context.Context, q *session, due []*dueRow, updates []*ledgerUpdate) error {
	if !f.plan.NeedsKeys() {
		return nil
	}
	missing := make(map[int][]store.Range)
	for i, r := range due {
		r.log.Keys = &f.group.ledgers[r.partition].keys
		missing[r.partition] = f.plan.Missing(r.log.Keys, updates[i].ledger, r.log)
	}
	type row struct {
		place
		key string
	}
	rows, err := queryInRanges(ctx, q, func(rows *sql.Rows, r *row) error {
		return rows.Scan(&r.partition, &r.sequence, &r.key)
	}, "read-keys", f.group.stream.id, missing)
	if err != nil {
		return err
	}
	keys := make(map[place]string, len(rows))
	for _, r := range rows {
		keys[r.place] = r.key
	}
	for _, r := range due {
		for sequence := range storekit.EachIn(missing[r.partition]) {
			r.log.Keys.Learn(sequence, []string{keys[place{r.partition, sequence}]})
		}
	}
	return nil
}

// readDeliveries reads the events that were leased.
func (f *fetchCall) readDeliveries(ctx context.Context) (deliveries []*rheo.Delivery, err error) {
	var places []place
	for _, c := range f.claims {
		for _, span := range c.Spans {
			for sequence := span.From; sequence <= span.To; sequence++ {
				places = append(places, place{c.partition, sequence})
			}
		}
	}
	events, err := f.group.stream.readPlaces(ctx, f.store.pool, places)
	if err != nil {
		return nil, err
	}
	for _, c := range f.claims {
		deliveries = f.plan.Deliveries(deliveries, c.partition, c.Spans, func(sequence int64, e *rheo.Event) {
			if found := events[place{c.partition, sequence}]; found != nil {
				*e = *found
			}
		})
	}
	return deliveries, nil
}
