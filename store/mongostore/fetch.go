package mongostore

import (
	"context"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Fetch implements [rheo.Store]. It reads the ledgers, claims events in memory, reads these events, and only then writes the
// ledgers. So if something fails before the last step, no event is leased.
func (m *mongoStore) Fetch(ctx context.Context, r store.FetchRequest) (deliveries []*rheo.Delivery, report store.FetchReport, err error) {
	const partitionsAtOnce = 128
	if ctx, err = m.begin(ctx); err != nil {
		return nil, report, err
	}
	g, err := m.group(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, report, err
	}
	now, err := m.now(ctx)
	if err != nil {
		return nil, report, err
	}
	order := storekit.NewFetch(r, g.plan, now).Order(g.turn.Add(1))
	for partitions := range slices.Chunk(order, partitionsAtOnce) {
		c, err := m.fetchFrom(ctx, g, r, now, partitions)
		if err != nil {
			return nil, report, addDoubt(err, report.SuspectDue || len(report.Dead) > 0 || report.Skipped > 0)
		}
		c.addReport(&report)
		if len(c.deliveries) > 0 {
			deliveries, err = storekit.SkipMissing(ctx, r, c.deliveries, &report, m.Settle)
			return deliveries, report, err
		}
	}
	return nil, report, nil
}

// fetchFrom fetches from the partitions. If other processes take all events that it has found, it starts again.
func (m *mongoStore) fetchFrom(ctx context.Context, g *group, r store.FetchRequest, now time.Time, partitions []int) (*claims, error) {
	var pause retryPause
	for {
		trims := g.stream.trims.Load()
		c, err := m.claimEvents(ctx, g, r, now, partitions)
		if err != nil || len(c.updates) == 0 {
			return c, err
		}
		commits, err := m.loadCommits(ctx, g.stream, c.claimedRanges(), c.found...)
		if err != nil {
			return nil, err
		}
		if g.stream.trims.Load() != trims {
			continue // some of the events were removed, and the ledger must count them as missed
		}
		if err := m.writeLedgers(ctx, c.updates); err != nil {
			return nil, err
		}
		// A new primary can answer from the past until it has committed a write.
		if ranges := c.claimedRanges(); c.isWritten() && !commits.hasAll(g.stream, ranges) {
			if commits, err = m.loadCommits(ctx, g.stream, ranges); err != nil {
				return nil, addDoubt(err, true)
			}
		}
		c.makeDeliveries(g.stream, commits)
		if c.isWritten() {
			return c, nil
		}
		if err := pause.wait(ctx); err != nil {
			return nil, err
		}
	}
}

// claims has the events that a fetch has claimed on ledgers in memory.
type claims struct {
	fetch      *storekit.Fetch
	updates    []*ledgerUpdate // of ledgers that the claim has changed
	found      []*commit       // commits that were read on the way
	deliveries []*rheo.Delivery
}

// claimEvents reads the ledgers and claims events. If these are fewer than requested, it looks whether the log has more events
// than this process knows of. A fetch with Alone does not need new events.
func (m *mongoStore) claimEvents(ctx context.Context, g *group, r store.FetchRequest, now time.Time, partitions []int) (*claims, error) {
	ledgers, err := m.readLedgers(ctx, g, partitions)
	if err != nil {
		return nil, err
	}
	for _, d := range ledgers {
		g.stream.noteErased(d.ErasedAt)
	}
	ledgers = slices.DeleteFunc(ledgers, func(d *ledgerDocument) bool { return d.Pause.IsActive(now) })
	if len(ledgers) == 0 {
		return &claims{fetch: storekit.NewFetch(r, g.plan, now)}, nil
	}
	if len(r.Where) > 0 {
		return m.claimSelected(ctx, g, r, now, ledgers)
	}
	c, err := m.claimKnownEvents(ctx, g, r, now, ledgers)
	if err != nil || c.fetch.Done() || r.Alone {
		return c, err
	}
	found, hasNew, err := m.findNewCommits(ctx, g.stream, ledgers, r.Max, c.claimedRanges())
	if err != nil {
		return nil, err
	}
	if hasNew {
		if c, err = m.claimKnownEvents(ctx, g, r, now, ledgers); err != nil {
			return nil, err
		}
	}
	c.found = found
	return c, nil
}

// claimKnownEvents claims events up to the last one of each partition that this process knows of.
func (m *mongoStore) claimKnownEvents(
	ctx context.Context, g *group, r store.FetchRequest, now time.Time, ledgers []*ledgerDocument,
) (*claims, error) {
	c := &claims{fetch: storekit.NewFetch(r, g.plan, now)}
	sources := make([]source, len(ledgers))
	for i, d := range ledgers {
		l, err := d.decodeLedger()
		if err != nil {
			return nil, err
		}
		sources[i] = source{d, l, storekit.PartitionLog{First: g.stream.first(d.Partition), Last: g.stream.last(d.Partition)}}
	}
	if err := m.learnKeys(ctx, g.stream, c.fetch, sources); err != nil {
		return nil, err
	}
	for _, s := range sources {
		c.claimFrom(s, now)
		if c.fetch.Done() {
			break
		}
	}
	return c, nil
}

// source is a partition from which to claim events.
type source struct {
	document *ledgerDocument
	ledger   *ledger.Ledger
	log      storekit.PartitionLog
}

// learnKeys reads the keys that claims from the partitions need, if the group needs any. Most of the events are in the cache of the stream.
func (m *mongoStore) learnKeys(ctx context.Context, s *stream, f *storekit.Fetch, sources []source) error {
	if !f.NeedsKeys() {
		return nil
	}
	var ranges []eventRange
	for i := range sources {
		source := &sources[i]
		source.log.Keys = new(storekit.KeyMemory)
		for _, r := range f.Missing(source.log.Keys, source.ledger, source.log) {
			ranges = append(ranges, eventRange{source.document.Partition, r.From, r.To})
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	commits, err := m.loadCommits(ctx, s, ranges)
	if err != nil {
		return err
	}
	memories := make(map[int]*storekit.KeyMemory, len(sources))
	for _, source := range sources {
		memories[source.document.Partition] = source.log.Keys
	}
	for _, r := range ranges {
		keys := make([]string, r.to-r.from+1)
		for i := range keys {
			keys[i] = commits.findEvent(s, r.partition, r.from+int64(i)).Key
		}
		memories[r.partition].Learn(r.from, keys)
	}
	return nil
}

// claimFrom claims events of one partition.
func (c *claims) claimFrom(s source, now time.Time) {
	d, l := s.document, s.ledger
	claimed := c.fetch.Apply(l, s.log)
	if !claimed.Changed() {
		return
	}
	c.fetch.Took(d.Partition, claimed)
	u := newLedgerUpdate(d, l)
	u.claimed = claimed
	u.addDeadLetters(claimed.Dead, now)
	c.updates = append(c.updates, u)
}

// findNewCommits looks for up to limit new events after the last one that we know of in each partition, and reports whether there
// are any. The same command reads the claimed events that are not in the cache, because the fetch needs them next.
func (m *mongoStore) findNewCommits(
	ctx context.Context, s *stream, ledgers []*ledgerDocument, limit int, claimed []eventRange,
) (found []*commit, hasNew bool, err error) {
	const maxCommits = 1000
	_, ranges := s.splitRanges(claimed, nil)
	erasedAt := s.erasedAt.Load()
	lasts := make(map[int]int64, len(ledgers))
	for _, d := range ledgers {
		last := max(s.last(d.Partition), d.Cursor) // the group may have got events that we do not know of
		lasts[d.Partition] = last
		ranges = append(ranges, eventRange{d.Partition, add(last, 1), add(last, int64(limit))})
	}
	filter, count := s.selectRanges(ranges)
	o := options.Find().SetSort(bson.D{{Key: "partition", Value: 1}, {Key: "last", Value: 1}}).
		SetLimit(-min(count, maxCommits)) // a negative limit asks for a single reply, which may have less
	if found, err = m.findCommitsWhere(ctx, filter, o); err != nil {
		return nil, false, err
	}
	for _, c := range found {
		if last := lasts[c.Partition]; c.Stream == s.log && c.Last > last {
			lasts[c.Partition] = c.Last
			s.setLast(c.Partition, c.Last)
			hasNew = true
		}
	}
	s.cacheCommits(found, erasedAt)
	return found, hasNew, nil
}

// claimedRanges returns the ranges of the claimed events.
func (c *claims) claimedRanges() []eventRange {
	var ranges []eventRange
	for _, u := range c.updates {
		for _, span := range u.claimed.Spans {
			ranges = append(ranges, eventRange{u.partition, span.From, span.To})
		}
	}
	return joinRanges(ranges)
}

// isWritten reports whether at least one ledger was written.
func (c *claims) isWritten() bool {
	return slices.ContainsFunc(c.updates, func(u *ledgerUpdate) bool { return u.written })
}

// makeDeliveries makes deliveries of the claimed events whose ledgers were written.
func (c *claims) makeDeliveries(s *stream, commits loadedCommits) {
	for _, u := range c.updates {
		if u.written {
			c.deliveries = c.fetch.Deliveries(c.deliveries, u.partition, u.claimed.Spans, func(sequence int64, e *rheo.Event) {
				*e = commits.findEvent(s, u.partition, sequence)
			})
		}
	}
}

// addReport adds what the fetch has found in the ledgers that were written.
func (c *claims) addReport(report *store.FetchReport) {
	report.KeyWaits = report.KeyWaits || c.fetch.Report().KeyWaits // also of other ledgers
	for _, u := range c.updates {
		if u.written {
			storekit.AddClaimed(report, u.partition, u.claimed)
		}
	}
}
