package sqlitestore

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Fetch implements [rheo.Store]. It leases the events in a write transaction, and reads them afterwards, so that others can write
// meanwhile.
func (s *sqliteStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	g, err := s.group(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	f := &fetchCall{group: g, request: r, turn: g.turn.Add(1)}
	if g.idle.Load() || len(r.Where) > 0 { // look first, because the write lock is expensive
		f.plan = storekit.NewFetch(r, g.plan, s.now())
		due, err := g.duePartitions(ctx, s.session, r.Partitions, f.plan.DueUntil())
		if err != nil || len(due) == 0 {
			return nil, store.FetchReport{}, err
		}
		if err := f.selectEvents(ctx, s.session, due); err != nil {
			return nil, store.FetchReport{}, err
		}
	}
	err = s.write(ctx, func(ctx context.Context, tx *transaction) error { return f.run(ctx, tx, s.now()) })
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	g.idle.Store(len(f.claims) == 0)
	deliveries, err := f.readDeliveries(ctx, s.session)
	if err != nil {
		err = fmt.Errorf("%w: the events were leased, but could not be read; they are delivered again when the leases end: %w",
			rheo.ErrAmbiguous, err)
	}
	report := f.plan.Report()
	if err == nil {
		deliveries, err = storekit.SkipMissing(ctx, r, deliveries, &report, s.Settle)
	}
	return deliveries, report, err
}

// duePartition is a partition that may have something to deliver.
type duePartition struct {
	number       int
	cursor, last int64 // the new events are those between them
}

// duePartitions returns the partitions that may have something to deliver until a time, out of the wanted ones, or out of all if
// there are none.
func (g *group) duePartitions(ctx context.Context, from *session, wanted []int, until time.Time) ([]duePartition, error) {
	var due []duePartition
	var p duePartition
	var exists, isDue bool
	err := from.queryRows(ctx, "due-partitions", []any{&p.number, &isDue, &p.cursor, &p.last}, func() error {
		exists = true // the statement always returns the first partition
		if isDue && (len(wanted) == 0 || slices.Contains(wanted, p.number)) {
			due = append(due, p)
		}
		return nil
	}, until.UnixMicro(), until.UnixMicro(), g.id)
	if err == nil && !exists {
		g.outdated.Store(true)
		err = g.stream.explainNoGroup(ctx, from)
	}
	return due, err
}

// fetchCall is a fetch under way. It can run again after a rollback.
type fetchCall struct {
	group   *group
	request store.FetchRequest
	turn    uint64
	plan    *storekit.Fetch
	claims  []claim
	// selected has, by partition, the new events that the filter of the group selects.
	selected    map[int]*ledger.Selection
	maxSelected int64 // how many events of a partition to compare with the filter
}

// claim has the events that were leased in one partition.
type claim struct {
	partition int
	spans     []ledger.Span
}

func (f *fetchCall) run(ctx context.Context, tx *transaction, now time.Time) error {
	f.plan, f.claims = storekit.NewFetch(f.request, f.group.plan, now), nil
	order := f.plan.Order(f.turn)
	if len(order) > 1 {
		due, err := f.group.duePartitions(ctx, tx.session, order, f.plan.DueUntil())
		if err != nil {
			return err
		}
		order = slices.DeleteFunc(slices.Clone(order), func(p int) bool {
			return !slices.ContainsFunc(due, func(d duePartition) bool { return d.number == p })
		})
	}
	for _, p := range order {
		if err := f.claimEvents(ctx, tx, p, now); err != nil {
			return err
		}
		if f.plan.Done() {
			break
		}
	}
	return nil
}

func (f *fetchCall) claimEvents(ctx context.Context, tx *transaction, partition int, now time.Time) error {
	l, err := tx.loadLedger(ctx, f.group, partition)
	if err != nil || now.UnixMicro() < l.pausedUntil {
		return err
	}
	ends, err := tx.loadPartition(ctx, f.group.stream, partition)
	if err != nil {
		return err
	}
	log := storekit.PartitionLog{First: ends.first, Last: ends.last}
	if f.plan.HasFilter() {
		p := duePartition{partition, max(l.Cursor(), ends.first-1), ends.last}
		if log.Selection, err = f.selectionFor(ctx, tx.session, p); err != nil {
			return err
		}
	}
	if f.plan.NeedsKeys() {
		log.Keys = &f.group.keys[partition]
		if err := f.learnKeys(ctx, tx.session, partition, l.Ledger, log); err != nil {
			return err
		}
	}
	claimed := f.plan.Apply(l.Ledger, log)
	if !claimed.Changed() {
		return nil
	}
	tx.markChanged(l)
	if err := f.group.addDeadLetters(ctx, tx, partition, claimed.Dead, now); err != nil {
		return err
	}
	f.plan.Took(partition, claimed)
	if len(claimed.Spans) > 0 {
		f.claims = append(f.claims, claim{partition, claimed.Spans})
	}
	return nil
}

// learnKeys reads the keys that the claim needs.
func (f *fetchCall) learnKeys(ctx context.Context, from *session, partition int, l *ledger.Ledger, log storekit.PartitionLog) error {
	s := f.group.stream
	for _, r := range f.plan.Missing(log.Keys, l, log) {
		keys := make([]string, r.To-r.From+1)
		var place int64
		var key string
		err := from.queryRows(ctx, "keys", []any{&place, &key}, func() error {
			_, sequence := s.splitPlace(place)
			keys[sequence-r.From] = key
			return nil
		}, s.placeOf(partition, r.From), s.placeOf(partition, r.To))
		if err != nil {
			return err
		}
		log.Keys.Learn(r.From, keys)
	}
	return nil
}

// selectEvents compares new events with the filter of the group, if it has one, until it has as many as the fetch may lease. It does so
// before the transaction, so that others can write meanwhile.
func (f *fetchCall) selectEvents(ctx context.Context, from *session, due []duePartition) error {
	if !f.plan.HasFilter() {
		return nil
	}
	f.selected = make(map[int]*ledger.Selection, len(due))
	f.maxSelected = max(1, storekit.MaxSelected/int64(len(due)))
	found := int64(0)
	for _, number := range f.plan.Order(f.turn) {
		i := slices.IndexFunc(due, func(p duePartition) bool { return p.number == number })
		if i < 0 {
			continue
		}
		selection, err := f.selectFrom(ctx, from, due[i])
		if err != nil {
			return err
		}
		f.selected[number] = selection
		for _, r := range selection.Ranges {
			found += r.To - r.From + 1
		}
		if found >= int64(f.request.Max) {
			break
		}
	}
	return nil
}

// selectionFor returns what the filter selects of the new events of a partition. It looks at them now if selectEvents has not: perhaps
// another consumer was faster, or the group was moved.
func (f *fetchCall) selectionFor(ctx context.Context, from *session, p duePartition) (*ledger.Selection, error) {
	if known := f.selected[p.number]; known != nil && known.After <= p.cursor && (known.Through > p.cursor || p.cursor >= p.last) {
		return known, nil
	}
	return f.selectFrom(ctx, from, p)
}

func (f *fetchCall) selectFrom(ctx context.Context, from *session, p duePartition) (*ledger.Selection, error) {
	s := f.group.stream
	plan := storekit.PlanQuery(store.QueryRequest{Where: f.request.Where}, s.config.Partitions)
	log := &source{stream: s, session: from, condition: newCondition(&plan), chunkSize: min(f.request.Max, maxChunk)}
	return f.plan.SelectEvents(p.cursor, min(p.last, p.cursor+f.maxSelected), func(first, last int64) iter.Seq2[*rheo.Event, error] {
		return log.Walk(ctx, p.number, first, last, false)
	})
}

// readDeliveries reads the events that were leased.
func (f *fetchCall) readDeliveries(ctx context.Context, from *session) ([]*rheo.Delivery, error) {
	var deliveries []*rheo.Delivery
	for _, c := range f.claims {
		events, err := f.group.stream.readSpans(ctx, from, c.partition, c.spans)
		if err != nil {
			return nil, err
		}
		next := 0
		deliveries = f.plan.Deliveries(deliveries, c.partition, c.spans, func(sequence int64, e *rheo.Event) {
			for next < len(events) && events[next].Sequence < sequence {
				next++
			}
			if next < len(events) && events[next].Sequence == sequence {
				*e = events[next]
			}
		})
	}
	return deliveries, nil
}

// readSpans reads at least the events of the spans. If the gap between two spans is small, it reads the events there, too,
// because that is faster than another statement.
func (s *stream) readSpans(ctx context.Context, from *session, partition int, spans []ledger.Span) ([]rheo.Event, error) {
	const maxGap = 16
	var events []rheo.Event
	for len(spans) > 0 {
		n := 1
		for n < len(spans) && spans[n].From-spans[n-1].To <= maxGap {
			n++
		}
		first, last := spans[0].From, spans[n-1].To
		found, err := s.read(ctx, from, partition, first-1, last, int(last-first+1))
		if err != nil {
			return nil, err
		}
		if events == nil {
			events = found
		} else {
			events = append(events, found...)
		}
		spans = spans[n:]
	}
	return events, nil
}
