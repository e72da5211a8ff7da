package pgstore

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Fetch implements [rheo.Store]. It tries three ways, from the fastest to the surest:
//   - one round trip: it claims events that this process knows of, on ledgers that it has cached
//   - two round trips: it asks which partitions have something due, and then claims events there without waiting for anybody
//   - under locks, if other processes were faster everywhere
func (p *pgStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	g, err := p.findGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	if r.Alone {
		r.Max = 1
	}
	f := &fetchCall{pgStore: p, group: g, request: r, turn: g.turn.Add(1), lateKeys: make(map[int]*ledger.LateKeys)}
	deliveries, err := f.run(ctx)
	if err == nil {
		err = f.readKept(ctx, deliveries)
	}
	if err == nil && g.plan.NeedsKeys() {
		deliveries, err = f.checkKeys(ctx, deliveries)
	}
	if err == nil {
		deliveries, err = storekit.SkipMissing(ctx, r, deliveries, &f.report, p.Settle)
	}
	if f.report.SuspectDue || len(f.report.Dead) > 0 || f.report.Skipped > 0 {
		err = nil // the report says what has changed before the error, which the next fetch finds again
	}
	return deliveries, f.report, p.explainMissing(ctx, g.stream, err)
}

// fetchCall is a fetch under way.
type fetchCall struct {
	*pgStore
	group   *group
	request store.FetchRequest
	turn    uint64 // another one for each fetch of the group
	report  store.FetchReport
	// selections has the new events that the filter of the group selects, by partition.
	selections map[int]*ledger.Selection
	selected   int                      // how often the fetch has selected events
	lateKeys   map[int]*ledger.LateKeys // by partition
}

// hasResult reports whether the fetch can return, because it has events or has skipped some.
func (f *fetchCall) hasResult(deliveries []*rheo.Delivery) bool {
	return len(deliveries) > 0 || f.report.Skipped > 0
}

func (f *fetchCall) run(ctx context.Context) ([]*rheo.Delivery, error) {
	if deliveries, err := f.fetchCached(ctx); err != nil || f.hasResult(deliveries) {
		return deliveries, err
	}
	for partitions := f.selectPartitions(); len(partitions) > 0; {
		due, err := f.findDue(ctx, partitions)
		if err != nil || len(due.rows) == 0 {
			return nil, err
		}
		deliveries, contended, err := f.fetchDue(ctx, due)
		if err == nil && !f.hasResult(deliveries) {
			deliveries, err = f.fetchLocked(ctx, contended)
		}
		if err == nil && !f.hasResult(deliveries) && f.shouldSelectAgain(contended) {
			continue
		}
		if err != nil || f.hasResult(deliveries) || len(due.rows) < maxDue {
			return deliveries, err
		}
		partitions = withoutRows(partitions, due.rows)
	}
	return nil, nil
}

// maxDue is the number of partitions that a fetch looks at together.
const maxDue = 64

// selectPartitions returns the partitions that the request selects.
func (f *fetchCall) selectPartitions() []int {
	if len(f.request.Partitions) > 0 {
		return f.request.Partitions
	}
	partitions := make([]int, f.group.stream.partitions)
	for i := range partitions {
		partitions[i] = i
	}
	return partitions
}

// withoutRows returns the partitions that have none of the rows.
func withoutRows(partitions []int, rows []ledgerRow) []int {
	return slices.DeleteFunc(slices.Clone(partitions), func(partition int) bool {
		return slices.ContainsFunc(rows, func(r ledgerRow) bool { return r.partition == partition })
	})
}

// dueLedgers are the ledgers of partitions that have something to fetch.
type dueLedgers struct {
	rows    []ledgerRow
	now     time.Time
	changes uint64 // the value of group.changes before the database was asked
}

// findDue asks the database which partitions have something to fetch.
func (f *fetchCall) findDue(ctx context.Context, partitions []int) (due dueLedgers, err error) {
	g := f.group
	var large []int64
	for _, c := range g.ledgers {
		if version := c.largeVersion.Load(); version != 0 {
			large = append(large, version)
		}
	}
	var start fetchStart
	err = f.readLog(store.AllowPending(ctx), g.stream, func(batch *pgx.Batch, pending *bool) {
		due.changes = g.changes.Load()
		f.queueStart(batch, &start, pending)
		first := partitions[f.turn%uint64(len(partitions))] // another one each time, so that a busy partition cannot starve the others
		f.queueDue(batch, "fetch_due", partitions, first, maxDue, large).Query(readLedgerRows(&due.rows))
	})
	if err != nil {
		return due, err
	}
	if !start.found {
		return due, f.dropGroup(g)
	}
	if start.pause.IsActive(start.now) {
		return dueLedgers{}, nil
	}
	due.now = start.now
	g.lastLook.Set(time.Now())
	for i := range due.rows {
		g.stream.raiseLast(due.rows[i].partition, due.rows[i].last)
	}
	return due, nil
}

// fetchStart is the result of the first statement of a fetch.
type fetchStart struct {
	found bool // the group exists
	now   time.Time
	pause storekit.Pause // without its reason
}

// queueStart queues the first statement of a fetch. If the stream has pending events, it is added to pending.
func (f *fetchCall) queueStart(batch *pgx.Batch, start *fetchStart, pending *bool) {
	sent := time.Now()
	var micros int64
	scan := scanRow(&start.found, nil, &micros, pending, &start.pause.Until)
	batch.Queue(f.sql("fetch_begin"), f.group.id, f.group.name, f.clock.NowParameter()).QueryRow(func(row pgx.Row) error {
		err := scan(row)
		if start.found {
			start.now = f.clock.AddSample(sent, micros)
		}
		return err
	})
}

// queueDue queues a statement that selects ledgers with something to fetch. All of these statements have the first arguments in
// common.
func (f *fetchCall) queueDue(batch *pgx.Batch, statement string, partitions []int, more ...any) *pgx.QueuedQuery {
	var ahead int64
	if f.request.Alone {
		ahead = ledger.SuspectDelay // a suspect may be hidden for so long
	}
	if len(partitions) == f.group.stream.partitions {
		partitions = nil // NULL means all
	}
	arguments := []any{f.group.stream.id, f.group.id, f.clock.NowParameter(), partitions, ahead}
	return batch.Queue(f.sql(statement), append(arguments, more...)...)
}

// claimed has the events that a fetch has claimed in one partition.
type claimed struct {
	*ledgerUpdate
	ledger.Claimed
	events []rheo.Event
}

// claimEvents claims events on the ledger of u, and adds what it gets to all.
func (f *fetchCall) claimEvents(all []claimed, fetch *storekit.Fetch, u *ledgerUpdate) []claimed {
	result := f.applyClaim(fetch, u)
	f.report.KeyWaits = f.report.KeyWaits || result.KeyWaits
	if !result.Changed() && len(u.acked) == 0 {
		return all
	}
	fetch.Took(u.partition, result)
	u.dead = result.Dead
	return append(all, claimed{ledgerUpdate: u, Claimed: result})
}

// fetchDue claims events on due ledgers, without waiting for other processes. It returns the partitions that other processes have
// changed meanwhile.
func (f *fetchCall) fetchDue(ctx context.Context, due dueLedgers) (deliveries []*rheo.Delivery, contended []int, err error) {
	n := due.countLikely(f.request.Max)
	deliveries, contended, err = f.fetchRows(ctx, due, due.rows[:n])
	if err != nil || f.hasResult(deliveries) || n == len(due.rows) {
		return deliveries, contended, err
	}
	deliveries, more, err := f.fetchRows(ctx, due, due.rows[n:])
	return deliveries, append(contended, more...), err
}

// countLikely returns how many of the rows probably have that many deliveries. They may have fewer: an event whose last attempt has
// expired becomes a dead letter.
func (d *dueLedgers) countLikely(deliveries int) int {
	missing := int64(deliveries)
	for i := range d.rows {
		missing -= max(1, d.rows[i].last-d.rows[i].cursor)
		if missing <= 0 {
			return i + 1
		}
	}
	return len(d.rows)
}

// fetchRows claims events on the ledgers in the rows.
func (f *fetchCall) fetchRows(
	ctx context.Context, due dueLedgers, rows []ledgerRow,
) (deliveries []*rheo.Delivery, contended []int, err error) {
	if err := f.selectEvents(ctx, rows); err != nil {
		return nil, nil, err
	}
	g := f.group
	partitions := make([]int, len(rows))
	for i := range rows {
		partitions[i] = rows[i].partition
	}
	slices.Sort(partitions)
	unlock, err := g.lockLedgers(ctx, partitions)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	updates := make([]*ledgerUpdate, 0, len(rows))
	for i := range rows {
		u, ok, err := g.latestLedger(&rows[i], due.changes)
		switch {
		case err != nil:
			return nil, nil, err
		case !ok:
			contended = append(contended, rows[i].partition)
		case u.ledger.HasExpired(due.now.UnixMicro()):
			unlock()
			if deliveries, err := f.fetchExpired(ctx, u.partition); err != nil || f.hasResult(deliveries) {
				return deliveries, nil, err
			}
			return f.fetchRows(ctx, due, slices.Concat(rows[:i], rows[i+1:])) // its events were acknowledged
		default:
			updates = append(updates, u)
		}
	}
	fetch := storekit.NewFetch(f.request, g.plan, due.now)
	if err := f.readKeys(ctx, fetch, updates); err != nil {
		return nil, nil, err
	}
	var all []claimed
	for _, u := range updates {
		if all = f.claimEvents(all, fetch, u); fetch.Done() {
			break
		}
	}
	if len(all) == 0 {
		return nil, contended, nil
	}
	deliveries, err = f.writeClaims(ctx, fetch, all)
	for i := range all {
		if !all[i].written {
			contended = append(contended, all[i].partition)
		}
	}
	return deliveries, contended, err
}

// latestLedger returns an update of the ledger in the row, whose cached ledger the caller has locked. It takes the cached one if
// the row still has the same version, or if this process has written it after the database was asked. If the row came without
// its ledger and the cache no longer has it, ok is false.
func (g *group) latestLedger(row *ledgerRow, changes uint64) (u *ledgerUpdate, ok bool, err error) {
	cached := g.ledgers[row.partition]
	if cached.ledger != nil && (cached.changed > changes || cached.version == row.version) {
		return cached.newUpdate(row.first, row.last), true, nil
	}
	if row.encoded == nil {
		return nil, false, nil
	}
	u, err = row.newUpdate()
	return u, true, err
}

// writeClaims writes the ledgers and reads the claimed events, in one round trip. It leaves out partitions whose ledger another
// process has changed or locked. If the group was paused meanwhile, it writes nothing.
func (f *fetchCall) writeClaims(ctx context.Context, fetch *storekit.Fetch, all []claimed) ([]*rheo.Delivery, error) {
	slices.SortFunc(all, func(a, b claimed) int { return a.partition - b.partition }) // all processes lock rows in this order
	updates := make([]*ledgerUpdate, len(all))
	for i := range all {
		updates[i] = all[i].ledgerUpdate
	}
	err := f.writeUpdates(ctx, f.group, updates, func(batch *pgx.Batch) {
		batch.Queue(f.sql("settings"), canFlushLater(all))
		for _, u := range updates {
			f.queueUpdate(batch, "ledger_update_unlocked", f.group, u, fetch.Now().UnixMicro())
		}
		for i := range all {
			f.queueEvents(batch, &all[i])
		}
	})
	if err != nil {
		return nil, err
	}
	return f.newDeliveries(fetch, all), nil
}

// canFlushLater reports whether the claims need not be on disk before the fetch returns. If a crash of the server takes claims
// back, the events are delivered again. Dead letters must stay.
func canFlushLater(all []claimed) bool {
	return !slices.ContainsFunc(all, func(c claimed) bool { return len(c.dead) > 0 })
}

// queueEvents queues statements that read the claimed events, in order.
func (f *fetchCall) queueEvents(batch *pgx.Batch, c *claimed) {
	s := f.group.stream
	const maxStatements = 4
	n := 0
	for _, span := range c.Spans {
		n += span.Len()
	}
	c.events = make([]rheo.Event, 0, n)
	if len(c.Spans) <= maxStatements {
		for _, span := range c.Spans {
			batch.Queue(f.sql("read_span"), s.id, c.partition, span.From, span.To).Query(readEvents(s.name, &c.events))
		}
		return
	}
	sequences := make([]int64, 0, n)
	for _, span := range c.Spans {
		for sequence := span.From; sequence <= span.To; sequence++ {
			sequences = append(sequences, sequence)
		}
	}
	batch.Queue(f.sql("read_each"), s.id, c.partition, sequences).Query(readEvents(s.name, &c.events))
}

// newDeliveries returns a delivery for each claimed event whose ledger was written. If the log does not have the event, it is empty.
// NewDeliveries adds to the report what else was written.
func (f *fetchCall) newDeliveries(fetch *storekit.Fetch, all []claimed) (deliveries []*rheo.Delivery) {
	for i := range all {
		c := &all[i]
		if !c.written {
			continue
		}
		storekit.AddClaimed(&f.report, c.partition, c.Claimed)
		f.lateKeys[c.partition] = c.LateKeys
		next := 0
		deliveries = fetch.Deliveries(deliveries, c.partition, c.Spans, func(sequence int64, e *rheo.Event) {
			if next < len(c.events) && c.events[next].Sequence == sequence {
				*e = c.events[next]
				next++
			}
		})
	}
	return deliveries
}
