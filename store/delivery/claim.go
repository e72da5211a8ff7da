package delivery

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file decides which events a fetch leases. Each strategy in fetch.go obtains some ledgers and then runs a step
// (one read-modify-write):
//
//  1. claimEvents changes the ledgers in memory, one partition at a time, until the fetch has enough events.
//  2. The store writes the ledgers, except any that another process has changed in the meantime.
//  3. keepWritten adds the claims that were written to the fetch's result, and drops the rest.
//
// Because its work may be discarded and repeated, claimEvents must not touch the fetch's report. TestFaultAtEachCall
// checks this.

// An attempt is the tentative result of claimEvents. It takes effect only for the ledgers that get written.
type attempt struct {
	batch *batch // nil if the group is paused or expired is non-empty
	// expired lists, in ascending order, the partitions with expired leases that this step may not take over. A user's
	// transaction may have acknowledged those events (notes.go), so fetch_fresh.go runs another step that checks first.
	expired []int
	// isIncomplete is true if a claim lacked filter matches or a key, for example because another call moved the
	// cursor. There may then be more to fetch.
	isIncomplete bool
	isLocked     bool // a partition was left out because of its lock (lock.go)
	sharing      sharing
}

// A claim is the part of a fetch that concerns one partition.
type claim struct {
	*Change

	// Inputs.
	log          storeparts.PartitionLog // the log's bounds, filter matches and keys
	rows         waiting.Source          // nil unless the claim needs events that are parked outside the ledger
	cursorBefore int64
	claimKeys
	keyCheck

	// Results. Other calls may change the ledger once it is written, so copy here whatever you need later.
	claimed     ledger.Claimed
	cursorAfter int64
	isExhausted bool // no new or due events are left

	claimDeliveries // filled in when the batch reads the events
}

// plannedLeases remembers the leases of a fetch's most recent step.
type plannedLeases struct {
	planned atomic.Pointer[batch] // atomic, because the storage may still run the step after returning an error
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

// claimBySwap runs a step that writes with compare-and-swap. It also returns the partitions whose expired leases need
// another step.
func (f *fetch) claimBySwap(ctx context.Context, s *step) (result found, expired []int, err error) {
	a, err := f.claimEvents(ctx, s)
	if err != nil {
		return found{}, nil, err
	}
	// When it expects conflicts, a step reads ahead in the log, which its retry can reuse (lookahead.go).
	expectedConflictsBefore := f.expectsConflicts()
	f.reportSharing(a.sharing) // updates expectsConflicts, even if the swap times out
	hasReadLog := f.hasFilter(s.config) || f.needsKeys(s.config)
	if hasReadLog && expectedConflictsBefore && f.expectsConflicts() {
		// Reading the log took so long that the swap would almost certainly fail. Don't send it, and treat the changes
		// as conflicts so that the next step retries them.
		f.finishWrite(s)
		f.cacheLedgers(s.ledgers)
	} else if err := f.swapLedgers(ctx, s); err != nil {
		if a.batch != nil {
			f.sizes.Note(a.batch.received.events, a.batch.received.bytes) // large events may have caused the error
		}
		return found{}, nil, err
	}
	f.hadConflict = f.hadConflict || len(s.conflicts()) > 0
	return f.keepWritten(s, a), a.expired, nil
}

// claimEvents leases events in the step's ledgers, in memory, until the fetch has enough.
func (f *fetch) claimEvents(ctx context.Context, s *step) (attempt, error) {
	if s.config.pause.IsActive(s.now) { // pgstore's lease_in_group.sql and redisstore's fetch.lua do the same
		return attempt{}, nil
	}
	r := f.request
	r.Where = storekit.FilterOf(r, s.config.where)
	claimTime := f.chooseClaimTime(s)
	r.LeaseDuration += s.now.Sub(claimTime)
	settings := s.config.settings
	ignoresKeys := f.mayIgnoreKeys(s)
	if ignoresKeys {
		settings.KeyOrdered = false
		settings.MaxPerKey = 0
	}
	plan := storeparts.NewFetch(r, settings, claimTime)
	storehook.TagClaim(plan, f.tag) // marks the fencing token as this process's
	claims, lacksMatches := f.newClaims(s, plan)
	a := attempt{expired: f.findExpired(s, claimTime), isIncomplete: lacksMatches, isLocked: len(claims) < len(s.ledgers)}
	if len(a.expired) > 0 { // expired leases must be redelivered first
		return a, nil
	}
	if err := f.prepareRows(s, plan, claims); err != nil { // first, because it decides how many keys to read
		return attempt{}, err
	}
	if plan.NeedsKeys() {
		if err := f.assignKeys(ctx, s.reader, plan, claims); err != nil {
			return attempt{}, err
		}
	} else {
		f.dropKeyCaches(claims)
	}
	f.markClaim(plan)
	a.batch = &batch{plan: plan, maxBytes: r.MaxBytes, ignoresKeys: ignoresKeys}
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
	s.write.Config = s.config.encoded // the claims depend on the config's pause, filter and ordering
	s.write.FlushLater = true         // losing a lease in a crash only causes a redelivery
	s.write.Leased = a.batch.newRequest()
	f.planned.Store(a.batch)
	return a, nil
}

// newClaims returns one claim for each ledger whose partition isn't locked. lacksMatches is true if some partition has
// new events that haven't been checked against the filter. A fetch for a possible poison message takes no new events,
// so it needs no matches.
func (f *fetch) newClaims(s *step, plan *storeparts.Fetch) (claims []claim, lacksMatches bool) {
	claims = make([]claim, 0, len(s.ledgers))
	for _, c := range s.ledgers {
		if s.config.lock.Blocks(c.Partition, s.now) {
			continue
		}
		log := storeparts.PartitionLog{First: c.First, Last: c.Last, LateKeys: f.leasesBeforeKeys(), Skim: int64(f.countAhead())}
		if plan.HasFilter() && !f.wantsSuspect() {
			newAfter := max(c.Ledger.Cursor(), c.First-1)
			hasNewEvents := newAfter < f.matches.findEnd(&c.Row)
			log.Selection = f.matches.find(s.config, c.Partition, newAfter, c.Last)
			lacksMatches = lacksMatches || (hasNewEvents && log.Selection == nil)
		}
		claims = append(claims, claim{Change: c, log: log, cursorBefore: c.Ledger.Cursor()})
	}
	return claims, lacksMatches
}

// prepareRows sets up a reader for each claim that needs waiting rows. Reading rows can fail partway, and a failed
// fetch must leave all of its ledgers unchanged, so if any claim needs rows, every claim works on a copy of its ledger.
func (f *fetch) prepareRows(s *step, plan *storeparts.Fetch, claims []claim) (err error) {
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
		// When one hot key floods the log, most new events have to wait. The claim then reads the keys of Skim extra
		// events to find other keys, and must not lease events before it knows their keys; see
		// TestFewFetchesGetPastAFlood.
		flood := &f.partitions[c.Partition].rows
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

// findExpired returns the partitions with expired leases that this step may not take over, because it hasn't read the
// acknowledgements from users' transactions (notes.go). Only a Swapper has those, and TookLeases means that they were
// read.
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

// applyPlan leases events in c's ledger, in memory, and records the results in c.
func (f *fetch) applyPlan(ctx context.Context, s *step, plan *storeparts.Fetch, c *claim) error {
	switch {
	case c.rows != nil:
		if err := f.claimWithRows(ctx, s, plan, c); err != nil {
			return err
		}
	case c.keys != nil:
		c.claimed = c.keys.applyPlan(plan, c.Ledger, c.log)
	default:
		c.claimed = plan.Apply(c.Ledger, c.log)
	}
	if len(c.claimed.Spans) == 0 { // nothing was leased, so the keys needn't be verified
		c.endKeyCheck()
	}
	plan.Took(c.Partition, c.claimed)
	c.cursorAfter = c.Ledger.Cursor()
	c.isExhausted = c.cursorAfter >= f.matches.findEnd(&c.Row) && c.Ledger.Due() > s.now.UnixMicro()
	c.Rejected = c.claimed.Dead
	c.isChanged = c.isChanged || c.claimed.Changed()
	if c.claimed.Unselected > 0 { // we never read filtered-out events, so the store must check that they exist
		c.Passed = c.cursorAfter
	}
	return nil
}

// claimWithRows leases one partition's events from both its ledger and its waiting rows, and sets c.claimed and
// c.Waiting.
func (f *fetch) claimWithRows(ctx context.Context, s *step, plan *storeparts.Fetch, c *claim) (err error) {
	log := c.log
	if c.keys != nil {
		log.Keys = c.keys.copyKeys() // so that the key cache isn't locked during a round trip
	}
	before := c.Ledger
	if c.hasUncheckedKeys() {
		c.Ledger = before.Clone()
	}
	storage := f.newRowStorage(s.reader, c.Partition, c.rows)
	storage.InOrder = s.config.settings.KeyOrdered
	c.claimed, c.Waiting, err = plan.ApplyWithRows(ctx, c.Ledger, log, storage)
	if err != nil || c.Waiting == nil || len(c.Waiting.Add) == 0 {
		return err
	}
	if err := c.checkKeys(ctx, s.reader); err != nil {
		return err
	}
	if c.hasUncheckedKeys() { // the reused keys were wrong, so undo the claim and let the next pass reread them
		c.Ledger = before
		c.Waiting = nil
		c.claimed = ledger.Claimed{KeyUnknown: true}
	}
	return nil
}

// isStuckAtUnknownKey reports whether the claim stopped at an unknown key, possibly without making progress. Unless it
// has leased or skipped other events, the fetch must then make another pass, or it would return nothing even though
// events are ready.
func (c *claim) isStuckAtUnknownKey() bool {
	mayLackProgress := !c.claimed.Changed() || c.claimed.ChangedRows // Changed includes merely rewriting rows
	return c.claimed.KeyUnknown && mayLackProgress
}

// keepWritten adds the claims that the store has written to the fetch's report, and returns their result.
func (f *fetch) keepWritten(s *step, a attempt) found {
	result := found{isIncomplete: a.isIncomplete}
	f.report.IsLocked = f.report.IsLocked || a.isLocked
	b := a.batch
	if b == nil {
		return result
	}
	f.report.KeyWaits = f.report.KeyWaits || b.plan.Report().KeyWaits // even if the ledger wasn't written
	b.endStep(s)
	f.noteExhausted(b.claims)
	for _, c := range b.claims {
		storeparts.AddClaimed(f.report, c.Partition, c.claimed)
		if len(c.claimed.Spans) > 0 {
			result.batch = b
			f.report.Ordering = string(s.config.ordering)
		}
	}
	result.hasSkipped = f.report.Skipped > 0
	return result
}
