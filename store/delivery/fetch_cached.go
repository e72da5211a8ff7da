package delivery

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the cheapest way to fetch, needing just one round trip. The fetch takes ledgers from the cache, leases
// events in them, and writes them with compare-and-swap. If another process has changed a ledger, the swap fails and
// the fetch polls instead.
//
// Preserve two rules:
//
//   - The cache can't prove that there is nothing to fetch, so the result is always marked incomplete, which forces a
//     poll unless events were leased or skipped.
//   - The fetch must stop at a partition that may have events that only a poll would find, or that partition could
//     starve.
//
// TestSimulatedFleet/cached_ledgers measures the gain, and TestOwnAppendsNeedNoRead covers guessLast.

// claimCached leases events without polling, if the cached ledgers have enough of them.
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
		f.cacheLedgers(ledgers) // put the ledgers back
		return needsPoll, nil
	}
	for _, c := range ledgers {
		if last := f.guessLast(c, config); last > c.Last {
			c.Last = last
			c.Passed = last // make the swap verify that the log really reaches this far
		}
	}
	result, _, err := f.claimBySwap(ctx, &step{now: now, config: config, reader: f.storage, ledgers: ledgers})
	return needsPoll.then(result), err
}

// lockCachedLedgers takes ledgers out of the cache until they have enough events for the fetch or a partition needs a
// poll. The caller must unlock the swapLock of each returned ledger.
func (f *fetch) lockCachedLedgers(partitions []int, config *config, now time.Time) (ledgers []*Change, hasEnough bool) {
	missing := int64(f.request.Max)
	for number := range f.newQuery(partitions).InTurn() {
		p := &f.partitions[number]
		if !p.swapLock.TryLock() {
			continue // another call in this process is serving the partition, so skipping it is fair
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
		if needsPoll || len(ledgers) == MaxDue {
			break
		}
	}
	return ledgers, false
}

// guessLast estimates a partition's last sequence from its cached ledger and this process's own appends since then.
func (f *fetch) guessLast(c *Change, config *config) int64 {
	// Don't guess if the fetch needs event keys. It reads those before the swap verifies the guess, and would
	// cache wrong keys for sequences beyond the real end of the log.
	if f.options.Appended == nil || f.needsKeys(config) {
		return c.Last
	}
	return max(c.Last, f.options.Appended[c.Partition].Load())
}

// countCached returns a lower bound on the events that a fetch could lease from a cached ledger, up to the sequence
// last. highestSeen is the highest sequence that any read by this process has found in the partition.
func countCached(l *ledger.Ledger, config *config, at time.Time, last, highestSeen int64) (n int64, needsPoll bool) {
	now := at.UnixMicro()
	switch {
	case l.HasExpired(now): // a transaction may have acknowledged the event; fetch_fresh.go checks that
		return 0, true
	case config.settings.Ordered && l.Held() > now: // a lease or a delay is blocking the whole partition
		return 0, false
	case last > l.Cursor(): // new events
		return last - l.Cursor(), false
	case l.Due() <= now: // a retry is due
		return 1, false
	default:
		return 0, highestSeen > l.Cursor() // poll if there are new events that the cached ledger doesn't know about
	}
}
