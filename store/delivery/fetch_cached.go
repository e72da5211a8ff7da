package delivery

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the cheapest way to fetch, with one round trip; fetch.go decides when to try it. The fetch takes ledgers
// from the process's cache, leases events in them, and writes them with a compare-and-swap on their version. If another
// process has changed a ledger, the swap fails, and a poll follows.
//
// A change must keep two rules:
//
//   - The cache cannot show that there is nothing to fetch. So the result is marked incomplete: a poll must follow, unless events were leased
//     or skipped.
//   - The fetch must not go past a partition that may have events which only a poll finds. That could starve the partition.
//
// TestSimulatedFleet/cached_ledgers measures the gain, and TestOwnAppendsNeedNoRead covers guessLast.

// claimCached claims events without a poll, if the cached ledgers have enough of them.
func (f *fetch) claimCached(ctx context.Context, partitions []int) (found, error) {
	needsPoll := found{isIncomplete: true}
	config := f.config.Load()
	now, err := f.storage.Now(ctx)
	if err != nil {
		return found{}, err
	}
	ledgers, hasEnough := f.lockCachedLedgers(partitions, config, now)
	defer func() {
		for _, c := range ledgers {
			f.partitions[c.Partition].swapLock.Unlock()
		}
	}()
	if !hasEnough {
		f.cacheLedgers(ledgers) // puts them back
		return needsPoll, nil
	}
	for _, c := range ledgers {
		if last := f.guessLast(c, config); last > c.Last {
			c.Last = last
			c.Passed = last // the swap then fails if the partition ends before the guess, and only a swap lets the cache keep the guess
		}
	}
	result, _, err := f.claimBySwap(ctx, &step{now: now, config: config, reader: f.storage, ledgers: ledgers})
	return needsPoll.then(result), err // the result, marked incomplete
}

// lockCachedLedgers takes ledgers out of the cache, until they have enough events for the fetch or a partition needs a poll. The caller must
// unlock the swapLock of each.
func (f *fetch) lockCachedLedgers(partitions []int, config *config, now time.Time) (ledgers []*Change, hasEnough bool) {
	missing := int64(f.request.Max)
	for number := range f.newQuery(partitions).InTurn() { // in the order in which a fetch tries them
		p := &f.partitions[number]
		if !p.swapLock.TryLock() {
			continue // another call of this process works on the partition, so it does not starve
		}
		cached := p.takeCached()
		if cached == nil {
			p.swapLock.Unlock()
			break
		}
		c := cached.newChange()
		ledgers = append(ledgers, c)
		n, needsPoll := countCached(c.Ledger, config, now, f.guessLast(c, config), p.end.highest())
		missing -= n
		if missing <= 0 {
			return ledgers, true
		}
		if needsPoll || len(ledgers) == MaxDue { // the most partitions that a fetch works on at once
			break
		}
	}
	return ledgers, false
}

// guessLast returns the last sequence of the partition of a cached ledger, with the events that this process has appended since.
func (f *fetch) guessLast(c *Change, config *config) int64 {
	// A group that needs event keys takes no guess: it reads the keys before the swap, and those beyond the real end of the log would be wrong.
	if f.options.Appended == nil || config.settings.NeedsKeys() {
		return c.Last
	}
	return max(c.Last, f.options.Appended[c.Partition].Load())
}

// countCached returns how many events a cached ledger has for a fetch at least. The fetch may lease up to the sequence last. HighestSeen is
// the highest sequence that any read of this process has seen.
func countCached(l *ledger.Ledger, config *config, at time.Time, last, highestSeen int64) (n int64, needsPoll bool) {
	now := at.UnixMicro()
	switch {
	case l.HasExpired(now): // its event may have been acknowledged in a transaction, which fetch_fresh.go checks
		return 0, true
	case config.settings.Ordered && l.Held() > now: // a valid lease or a delayed event blocks the whole partition
		return 0, false
	case last > l.Cursor(): // new events
		return last - l.Cursor(), false
	case l.Due() <= now: // a retry is due
		return 1, false
	default:
		return 0, highestSeen > l.Cursor() // the partition has new events that the cached ledger does not know
	}
}
