package filestore

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Fetch implements [rheo.Store]. It changes the ledgers at once, and returns when the claims log has the changes. If events have
// become dead letters, it returns when those are on disk. After an error they stay dead letters, and a later call writes them. A fetch that
// loads or parks events returns when their rows are on disk.
func (f *fileStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	g, deliveries, report, err := f.fetchWithMissing(ctx, r)
	if err != nil {
		return nil, report, err
	}
	deliveries = g.sizes.CutAtLimit(ctx, r, deliveries, f.Settle)
	deliveries, err = storekit.SkipMissing(ctx, r, deliveries, &report, f.Settle)
	return deliveries, report, err
}

// fetchWithMissing also returns deliveries without an event: the log no longer has it, it was erased, or it is beyond the limit in bytes.
func (f *fileStore) fetchWithMissing(ctx context.Context, r store.FetchRequest) (*group, []*rheo.Delivery, store.FetchReport, error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return nil, nil, store.FetchReport{}, err
	}
	defer f.endCall()
	g, err := d.findGroup(r.Stream, r.Group)
	if err == nil {
		err = storekit.CheckGroupID(r.GroupID, g.identity)
	}
	if err != nil {
		return nil, nil, store.FetchReport{}, err
	}
	if len(r.Partitions) > 0 {
		if _, err := g.stream.findPartition(slices.Max(r.Partitions)); err != nil {
			return nil, nil, store.FetchReport{}, err
		}
	}
	now := d.currentTime()
	settings := g.settings.Load()
	stored, err := settings.config.Filter.Predicates()
	if err != nil || settings.config.IsActive(now) {
		return g, nil, store.FetchReport{}, err
	}
	r.Where, r.Max = storekit.FilterOf(r, stored), g.sizes.LimitCount(r)
	c := &fetchCall{dir: d, group: g, fetch: storekit.NewFetch(r, settings.plan, now), consumer: r.Consumer, now: now, alone: r.Alone, maxBytes: r.MaxBytes}
	deliveries, err := c.run(ctx)
	report := c.fetch.Report()
	report.Ordering = string(settings.config.Ordering)
	return g, deliveries, report, err
}

// fetchCall is a fetch under way.
type fetchCall struct {
	dir      *directory
	group    *group
	fetch    *storekit.Fetch
	consumer string
	now      time.Time
	alone    bool // fetch one suspect
	maxBytes int
	claims   []claimedEvents
	dead     []*progress // their new dead letters have to be written
	logged   int64       // the position in the claims log after the last claim
}

// claimedEvents are the events that a fetch has claimed in one partition.
type claimedEvents struct {
	progress *progress
	spans    []ledger.Span
}

func (c *fetchCall) run(ctx context.Context) ([]*rheo.Delivery, error) {
	// These errors come before any ledger is changed.
	if err := c.dir.db.checkWritable(); err != nil {
		return nil, err
	}
	if err := c.dir.claims.flushAfterFailure(); err != nil {
		return nil, err
	}
	if err := c.claimEvents(ctx); err != nil {
		c.releaseClaims()
		return nil, err
	}
	if err := c.dir.claims.flush(c.logged); err != nil {
		c.releaseClaims()
		return nil, err
	}
	if err := c.writeDeadLetters(ctx); err != nil && len(c.claims) == 0 {
		return nil, err // if there are claims, the next fetch tries again and returns the error
	}
	deliveries, err := c.loadDeliveries()
	if err != nil {
		c.releaseClaims()
	}
	return deliveries, err
}

// claimEvents claims events in one partition after the other. If a partition is blocked by a commit, it waits only if the others
// have nothing.
func (c *fetchCall) claimEvents(ctx context.Context) error {
	var blocked []*progress
	for _, p := range c.fetch.Order(c.group.turn.Add(1)) {
		pr := c.group.progress[p]
		isBlocked, err := c.claimIn(ctx, pr)
		if err != nil || c.hasEnough() {
			return err
		}
		if isBlocked {
			blocked = append(blocked, pr)
		}
	}
	for _, pr := range blocked {
		for isBlocked := true; isBlocked; {
			if len(c.claims) > 0 {
				return nil
			}
			if err := pr.lockUnblocked(ctx); err != nil {
				return err
			}
			pr.mu.Unlock()
			var err error
			if isBlocked, err = c.claimIn(ctx, pr); err != nil {
				return err
			}
		}
	}
	return nil
}

// hasEnough reports whether the fetch has all events that it may have, or has compared many events with the filter of the group. The next
// fetch then continues, and nobody waits long for one.
func (c *fetchCall) hasEnough() bool {
	return c.fetch.Done() || c.fetch.Report().Skipped >= storekit.MaxSelected
}

// claimIn claims events of one partition, unless a commit blocks it.
func (c *fetchCall) claimIn(ctx context.Context, pr *progress) (isBlocked bool, err error) {
	for isDone := false; !isDone; { // otherwise another fetch was faster
		cursor, selection, err := c.selectEvents(pr)
		if err == nil {
			err = c.learnKeys(pr, selection)
		}
		if err != nil {
			return false, err
		}
		pr.mu.Lock()
		if !c.fetch.HasFilter() || pr.ledger.Cursor() == cursor {
			isBlocked, isDone, err = c.claimSelected(ctx, pr, selection)
		}
		pr.mu.Unlock()
		if errors.Is(err, errMovesRows) {
			isDone, err = c.claimInCommit(ctx, pr, cursor, selection)
		}
		if err != nil {
			return false, err
		}
	}
	return isBlocked, nil
}

// learnKeys reads the keys that the next claim needs. It holds no lock meanwhile.
func (c *fetchCall) learnKeys(pr *progress, selection *ledger.Selection) error {
	if !c.fetch.NeedsKeys() {
		return nil
	}
	p := pr.partition
	pr.mu.Lock()
	missing := c.fetch.Missing(&pr.keys, pr.ledger, pr.describeLog(selection))
	pr.mu.Unlock()
	for _, r := range missing {
		keys, err := p.readKeys(c.dir.db, r)
		if err != nil {
			return err
		}
		pr.mu.Lock()
		pr.keys.Learn(r.From, keys)
		pr.mu.Unlock()
	}
	return nil
}

// selectEvents compares the events after the cursor of the group with its filter. It holds no lock while it reads them. If the group could
// get no new events now, it reads none.
func (c *fetchCall) selectEvents(pr *progress) (cursor int64, selection *ledger.Selection, err error) {
	if !c.fetch.HasFilter() {
		return 0, nil, nil
	}
	plan := c.group.plan()
	pr.mu.Lock()
	cursor = pr.ledger.Cursor()
	isFull := c.alone || pr.ledger.Len() >= plan.MaxRuns || plan.Ordered && pr.ledger.Len() > 0
	pr.mu.Unlock()
	p := pr.partition
	after, last := max(cursor, p.first.Load()-1), p.last.Load()
	if isFull || after >= last {
		return cursor, nil, nil
	}
	selection, err = c.fetch.SelectEvents(after, last, func(first, last int64) iter.Seq2[*rheo.Event, error] {
		return p.scanEvents(c.dir.db, first, last)
	})
	return cursor, selection, err
}

// claimSelected claims events, unless a commit blocks the partition. If the group has a filter, it claims only those new events that the
// selection has. It returns false for isDone if it has claimed nothing because it must know more keys. The caller holds the lock of the
// progress.
func (c *fetchCall) claimSelected(ctx context.Context, pr *progress, selection *ledger.Selection) (isBlocked, isDone bool, err error) {
	if pr.blocked != nil {
		return true, true, nil
	}
	before, p := pr.ledger.Cursor(), pr.partition
	claimed, err := c.applyInMemory(ctx, pr, selection)
	if err != nil {
		return false, false, err
	}
	if claimed.Changed() {
		pr.version++
		c.fetch.Took(p.number, claimed)
	}
	c.noteClaimed(pr, &claimed)
	if after := pr.ledger.Cursor(); len(claimed.Spans) > 0 || after > before {
		record := claim{group: c.group.number, partition: p.number, version: pr.version, Record: ledger.Record{
			Claim: c.fetch.Claim(), Consumer: c.consumer, Expires: c.fetch.Expires().UnixMicro(), Spans: claimed.Spans,
			Before: before, After: after, Missed: claimed.Missed, Behind: claimed.Behind,
		}}
		c.logged = c.dir.claims.addClaim(&record)
		pr.noteEffect(func(l *ledger.Ledger) { _ = l.Restore(record.Record) }) // cannot fail: all effects are repeated in order
	}
	// If a commit is under way, it writes the dead letters that were there before. Otherwise a failed commit has left them.
	if len(claimed.Dead) > 0 || len(pr.newDead) > 0 && pr.undo == nil {
		c.dead = append(c.dead, pr)
	}
	return false, claimed.Changed() || !claimed.KeyUnknown, nil
}

// noteClaimed remembers what the fetch has leased and rejected. The caller holds the lock of the progress.
func (c *fetchCall) noteClaimed(pr *progress, claimed *ledger.Claimed) {
	if len(claimed.Spans) > 0 {
		c.claims = append(c.claims, claimedEvents{pr, claimed.Spans})
		if c.alone {
			pr.alone = claimed.Spans[0].From
		}
	}
	pr.noteDead(claimed.Dead, c.now)
}

func (c *fetchCall) writeDeadLetters(ctx context.Context) error {
	if len(c.dead) == 0 {
		return nil
	}
	return c.dir.committer.commit(ctx, 0, func(b *batch) error {
		for _, pr := range c.dead {
			pr.mu.Lock()
			waiting := len(pr.newDead) > 0
			pr.mu.Unlock()
			if waiting {
				b.changeLedger(pr).dirty = true
			}
		}
		return nil
	})
}

// loadDeliveries leaves the event of a delivery empty if the log no longer has it, or if the earlier ones have reached the limit in bytes.
func (c *fetchCall) loadDeliveries() ([]*rheo.Delivery, error) {
	var deliveries []*rheo.Delivery
	bytes := 0
	hasRoom := func() bool { return c.maxBytes <= 0 || bytes < c.maxBytes }
	for _, claimed := range c.claims {
		partition, next := claimed.progress.partition, len(deliveries)
		deliveries = c.fetch.Deliveries(deliveries, partition.number, claimed.spans, func(int64, *rheo.Event) {})
		for i := 0; i < len(claimed.spans) && hasRoom(); {
			from, to := claimed.spans[i].From, claimed.spans[i].To
			for i++; i < len(claimed.spans) && claimed.spans[i].From == to+1; i++ { // read neighbouring spans at once
				to = claimed.spans[i].To
			}
			neighbours := deliveries[next:]
			place := func(sequence int64) *rheo.Event { return &neighbours[sequence-from].Event }
			err := partition.loadEventsWhile(c.dir.db, from, to, place, func(first, last int64) bool {
				for sequence := first; sequence <= last; sequence++ {
					bytes += storekit.EventBytes(place(sequence))
				}
				return hasRoom()
			})
			if err != nil {
				return nil, err
			}
			next += int(to - from + 1)
		}
	}
	return deliveries, nil
}

// releaseClaims makes the claimed events available again, and does not count their attempt. If the process ends now, the claims
// log may still have the claims.
func (c *fetchCall) releaseClaims() {
	const unlimited = 0 // attempts
	for _, claimed := range c.claims {
		var releases []ledger.Settlement
		for _, s := range claimed.spans {
			for sequence := s.From; sequence <= s.To; sequence++ {
				ref := ledger.Ref{Sequence: sequence, Claim: c.fetch.Claim()}
				releases = append(releases, ledger.Settlement{Ref: ref, Outcome: ledger.Release})
			}
		}
		release := func(l *ledger.Ledger) { l.Settle(releases, unlimited) }
		pr := claimed.progress
		pr.mu.Lock()
		release(pr.ledger)
		pr.version++
		pr.noteEffect(release)
		pr.mu.Unlock()
	}
}
