package delivery

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file is the middle of a fetch: it decides which events to lease. Each strategy of fetch.go gets some ledgers,
// and then runs a step:
//
//  1. claimEvents changes the ledgers in memory, one claim after the other, until the fetch has enough.
//  2. The store writes them, or only some: another process may have changed partition 3 meanwhile, but not 2.
//  3. keepWritten adds the claims that were written to the fetch's result, and drops the others.
//
// So claimEvents must not touch the fetch's report, and may run again. TestFaultAtEachCall checks that.

// attempt is what claimEvents has planned. It counts only for the ledgers that are written.
type attempt struct {
	batch *batch // nil if the group is paused, or expired is not empty
	// expired has the partitions with expired leases that this step may not take, ascending. A user's transaction may have acknowledged
	// such an event in a note (a row outside the ledger), so fetch_fresh.go runs another step that reads the notes first.
	expired []int
	// isIncomplete says that a claim lacked the filter's matches or a key, because another call was faster. So there may be more to fetch.
	isIncomplete bool
	sharing      sharing
}

// claim is the part of a fetch in one partition.
type claim struct {
	*Change // the ledger, and what the store must write with it

	// What the claim works with.
	log          storekit.PartitionLog // what it knows of the log: its bounds, the filter's matches and the keys
	rows         waiting.Source        // nil unless it needs events that wait outside the ledger
	cursorBefore int64
	claimKeys
	keyCheck

	// What it has done. After the write, other calls may change the ledger, so these fields have all that is needed of it.
	claimed     ledger.Claimed
	cursorAfter int64
	isExhausted bool // no event is new or due any more

	claimDeliveries // filled when the batch reads the events
}

// plannedLeases has the leases of a fetch's last step.
type plannedLeases struct {
	planned atomic.Pointer[batch] // after an error, the storage may still run the step that sets it
}

// listPlannedLeases returns the leases that a failed fetch may have written.
func (p *plannedLeases) listPlannedLeases(context.Context) (leases []store.Lease, _ error) {
	b := p.planned.Load()
	if b == nil {
		return nil, nil
	}
	for _, c := range b.claims {
		for _, d := range b.plan.Deliveries(nil, c.Partition, c.claimed.Spans, func(int64, *rheo.Event) {}) {
			leases = append(leases, d.Lease)
		}
	}
	return leases, nil
}

// claimBySwap runs a step that writes with compare-and-swap. It also returns attempt.expired.
func (f *fetch) claimBySwap(ctx context.Context, s *step) (result found, expired []int, err error) {
	a, err := f.claimEvents(ctx, s)
	if err != nil {
		return found{}, nil, err
	}
	expectedConflictsBefore := f.expectsConflicts() // if so, the step has read ahead in the log (lookahead.go)
	f.reportSharing(a.sharing)                      // updates expectsConflicts, even if the swap runs out of time
	hasReadLog := f.hasFilter(s.config) || s.config.settings.NeedsKeys()
	if hasReadLog && expectedConflictsBefore && f.expectsConflicts() {
		// The ledgers are too old by now. So nothing is sent, and the changes count as conflicts for the next step.
		f.finishWrite(s)
		f.cacheLedgers(s.ledgers)
	} else if err := f.swapLedgers(ctx, s); err != nil {
		if a.batch != nil {
			f.sizes.Note(a.batch.received.events, a.batch.received.bytes) // their size may be the reason
		}
		return found{}, nil, err
	}
	return f.keepWritten(s, a), a.expired, nil
}

// claimEvents claims events on the ledgers of a step, in their order.
func (f *fetch) claimEvents(ctx context.Context, s *step) (attempt, error) {
	if s.config.pause.IsActive(s.now) { // as in pgstore's lease_events.sql and redisstore's fetch.lua
		return attempt{}, nil
	}
	r := f.request
	r.Where = storekit.FilterOf(r, s.config.where)
	claimTime := f.chooseClaimTime(s)
	r.LeaseDuration += s.now.Sub(claimTime)
	plan := storekit.NewFetch(r, s.config.settings, claimTime)
	storehook.TagClaim(plan, f.tag) // sets bits of the fencing token, which a ledger also calls "claim"
	claims, lacksMatches := f.newClaims(s, plan)
	a := attempt{expired: f.findExpired(s, claimTime), isIncomplete: lacksMatches}
	if len(a.expired) > 0 { // their events come before all others
		return a, nil
	}
	if err := f.prepareRows(s, plan, claims); err != nil { // before assignKeys, because it decides how many keys to read
		return attempt{}, err
	}
	if plan.NeedsKeys() {
		if err := f.assignKeys(ctx, s.reader, plan, claims); err != nil {
			return attempt{}, err
		}
	}
	f.markClaim(s, plan) // decides one more bit of the fencing token, which must not change afterwards
	a.batch = &batch{plan: plan, maxBytes: r.MaxBytes}
	for i := 0; i < len(claims) && !plan.Done(); i++ {
		c := &claims[i]
		if err := f.applyPlan(ctx, s, plan, c); err != nil {
			return attempt{}, err
		}
		a.isIncomplete = a.isIncomplete || c.isStuckAtUnknownKey()
		if c.claimed.Changed() {
			a.batch.claims = append(a.batch.claims, c)
		}
	}
	a.sharing = f.describeSharing(plan, claims)
	s.write.Config = s.config.encoded // the claims rely on its pause, filter and ordering
	s.write.FlushLater = true         // if a crash undoes a lease, the event is only delivered again
	s.write.Leased = a.batch.newRequest()
	f.planned.Store(a.batch)
	return a, nil
}

// newClaims returns a claim for each ledger. LacksMatches is true if one of them has new events that were not compared with the filter.
// A fetch that wants a suspect takes no new events, so it needs no matches.
// With LateKeys, a claim leases new events before it knows their keys, which saves a round trip; batch.go then releases those whose key is busy.
// leasesBeforeKeys allows that if the store has asked for it, and the group is not shared.
func (f *fetch) newClaims(s *step, plan *storekit.Fetch) (claims []claim, lacksMatches bool) {
	claims = make([]claim, len(s.ledgers))
	for i, c := range s.ledgers {
		log := storekit.PartitionLog{First: c.First, Last: c.Last, LateKeys: f.leasesBeforeKeys(), Skim: int64(f.countAhead())}
		if plan.HasFilter() && !f.wantsSuspect() {
			newAfter := max(c.Ledger.Cursor(), c.First-1)
			hasNewEvents := newAfter < f.matches.findEnd(&c.Row)
			log.Selection = f.matches.find(s.config, c.Partition, newAfter, c.Last)
			lacksMatches = lacksMatches || (hasNewEvents && log.Selection == nil)
		}
		claims[i] = claim{Change: c, log: log, cursorBefore: c.Ledger.Cursor()}
	}
	return claims, lacksMatches
}

// prepareRows gives each claim that needs waiting rows a reader for them. A failed fetch must leave all its ledgers unchanged. So if one claim
// needs rows, all claims get copies of their ledgers.
func (f *fetch) prepareRows(s *step, plan *storekit.Fetch, claims []claim) (err error) {
	needsCopies := false
	for i := range claims {
		c := &claims[i]
		if !plan.NeedsRows(c.Ledger) {
			continue
		}
		c.rows, err = s.rowsOf(c.Change)
		if err != nil {
			return err
		}
		needsCopies = needsCopies || c.rows != nil
		// In a flood, one hot key fills the log, so most new events must wait. To find other keys, the claim then reads the keys of Skim more events.
		// It must not lease events before their keys are known (LateKeys). TestFewFetchesGetPastAFlood needs that.
		flood := &f.partitions[c.Partition].rows // a waiting.Memory: it knows from earlier fetches whether there is a flood
		c.log.Skim += flood.Skim(c.Ledger)
		c.log.LateKeys = c.log.LateKeys && flood.AllowsLateKeys(c.Ledger)
	}
	if needsCopies {
		for i := range claims {
			claims[i].Ledger = claims[i].Ledger.Clone()
		}
	}
	return nil
}

// findExpired returns attempt.expired. TookLeases is set when the step begins, from Query.TakesLeases. Such a step has read the notes, so it may
// take expired leases. Only a Swapper (a store with compare-and-swap) keeps notes, so on other stores each step may take them.
func (f *fetch) findExpired(s *step, now time.Time) (partitions []int) {
	mayTakeExpired := f.swapper == nil || s.write.TookLeases
	if mayTakeExpired {
		return nil
	}
	for _, c := range s.ledgers {
		if c.Ledger.HasExpired(now.UnixMicro()) {
			partitions = append(partitions, c.Partition)
		}
	}
	slices.Sort(partitions)
	return partitions
}

// applyPlan leases events in the ledger of c, in memory, and notes in c what it has done.
func (f *fetch) applyPlan(ctx context.Context, s *step, plan *storekit.Fetch, c *claim) error {
	switch {
	case c.rows != nil:
		if err := f.claimWithRows(ctx, s.reader, plan, c); err != nil {
			return err
		}
	case c.keys != nil:
		c.claimed = c.keys.applyPlan(plan, c.Ledger, c.log)
	default:
		c.claimed = plan.Apply(c.Ledger, c.log)
	}
	if len(c.claimed.Spans) == 0 { // nothing depends on its keys
		c.endKeyCheck()
	}
	plan.Took(c.Partition, c.claimed)
	c.cursorAfter = c.Ledger.Cursor()
	c.isExhausted = c.cursorAfter >= f.matches.findEnd(&c.Row) && c.Ledger.Due() > s.now.UnixMicro()
	c.Rejected = c.claimed.Dead // the new dead letters
	c.isChanged = c.isChanged || c.claimed.Changed()
	if c.claimed.Unselected > 0 { // the cursor has passed filtered-out events, which nobody reads, so the store must check that the log has them
		c.Passed = c.cursorAfter
	}
	return nil
}

// claimWithRows leases events of one partition, from its ledger and its waiting rows. It sets c.claimed and c.Waiting.
func (f *fetch) claimWithRows(ctx context.Context, reader Reader, plan *storekit.Fetch, c *claim) (err error) {
	log := c.log
	if c.keys != nil {
		log.Keys = c.keys.copyKeys() // a copy, so that the cache of event keys is not locked during a round trip
	}
	before := c.Ledger
	if c.hasUncheckedKeys() {
		c.Ledger = before.Clone()
	}
	c.claimed, c.Waiting, err = plan.ApplyWithRows(ctx, c.Ledger, log, f.newRowStorage(reader, c.Partition, c.rows))
	if err != nil || c.Waiting == nil || len(c.Waiting.Add) == 0 {
		return err
	}
	if err := c.checkKeys(ctx, reader); err != nil {
		return err
	}
	if c.hasUncheckedKeys() { // they are wrong, so the next pass reads them again
		c.Ledger = before
		c.Waiting = nil
		c.claimed = ledger.Claimed{KeyUnknown: true}
	}
	return nil
}

// isStuckAtUnknownKey reports whether the claim has stopped at an event whose key it lacks, perhaps without any progress.
// The fetch then makes another pass, unless it has leased or skipped events. Otherwise it would return nothing although events are ready.
func (c *claim) isStuckAtUnknownKey() bool {
	mayLackProgress := !c.claimed.Changed() || c.claimed.ChangedRows // Changed is also true if it has only rewritten the rows of waiting events
	return c.claimed.KeyUnknown && mayLackProgress
}

// keepWritten adds the claims that the store has written to the fetch's report, and returns what they have found.
func (f *fetch) keepWritten(s *step, a attempt) found {
	result := found{isIncomplete: a.isIncomplete}
	b := a.batch
	if b == nil {
		return result
	}
	f.report.KeyWaits = f.report.KeyWaits || b.plan.Report().KeyWaits // an event waits for its busy key; also counts for unchanged ledgers
	b.endStep(s)
	f.noteExhausted(b.claims)
	for _, c := range b.claims {
		storekit.AddClaimed(f.report, c.Partition, c.claimed)
		if len(c.claimed.Spans) > 0 {
			result.batch = b
			f.report.Ordering = string(s.config.ordering)
		}
	}
	result.hasSkipped = f.report.Skipped > 0
	return result
}
