package delivery

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Groups are ordered by key by default, even if their events have no keys. Reading the keys of such events before each
// claim (keys.go) would be wasted work, and between processes it costs a round trip during which the ledger can change.
//
// While a process sees no keys, its fetches therefore claim as if the group were unordered, and look at the events
// afterwards. An event without a key never has to wait, so if none of them has a key, the claim was right whatever
// other events are open. Otherwise, the fetch releases them all and starts over with keys. No handler gets an event
// with a key from such a claim, so a wrong guess costs two more calls to the store, but can't break the order.
//
// The waiting rows stay in order, because package waiting reads the keys of the events that it parks.
// TestKeylessFetchesAgreeWithAModel checks all this.

// After we have seen a key, this many reads of the log must find none before we ignore keys again. That keeps wrong
// guesses rare in a stream in which only some events have a key.
const keylessReadsAfterAKey = 32

// keyGuess predicts whether a fetch will meet a key. The zero value expects keys until one read has found none.
type keyGuess struct {
	score atomic.Int64 // rises with each read that finds no key
}

func (g *keyGuess) noteKey() { g.score.Store(1 - keylessReadsAfterAKey) }

// noteRead records a read of leased events, or of the keys for a claim. The latter must count too, because a process
// that reads keys can keep losing the ledger to processes that don't, and would then never lease an event.
func (g *keyGuess) noteRead(hasKeys bool) {
	if hasKeys {
		g.noteKey()
	} else {
		g.score.Add(1)
	}
}

// renewKeyGuess decides whether the fetch's next steps ignore keys. Don't call it between guessLast and the step that
// relies on its result.
func (f *fetch) renewKeyGuess() { f.expectsNoKeys = f.keyGuess.score.Load() > 0 }

// needsKeys reports whether the fetch expects to read keys.
func (f *fetch) needsKeys(config *config) bool {
	return config.settings.NeedsKeys() && !f.expectsNoKeys
}

// mayIgnoreKeys reports whether a step may claim without the keys that its group normally needs. It may not take over
// an expired lease that way, because that must also end the later leases of the event's key, which a release can't
// make up for.
func (f *fetch) mayIgnoreKeys(s *step) bool {
	hasExpired := func(c *Change) bool { return c.Ledger.HasExpired(s.now.UnixMicro()) }
	return f.expectsNoKeys && s.config.settings.NeedsKeys() && !slices.ContainsFunc(s.ledgers, hasExpired)
}

// dropKeyCaches discards the key caches of claims that ignore keys. A cache can have keys from beyond the cursor, which
// a failover may have replaced, and which only a claim with keys evicts before it moves the cursor.
func (f *fetch) dropKeyCaches(claims []claim) {
	for i := range claims {
		f.partitions[claims[i].Partition].keys.Store(nil)
	}
}

// hasKeys reports whether any event that the batch has read has a key.
func (b *batch) hasKeys() bool {
	hasKey := func(d *rheo.Delivery) bool { return d.Key != "" }
	return slices.ContainsFunc(b.claims, func(c *claim) bool { return slices.ContainsFunc(b.deliveriesOf(c), hasKey) })
}

// fetchAgainWithKeys releases the events of a batch that shouldn't have ignored keys, and repeats the fetch. Events
// that a circuit breaker had deferred keep that mark, which requires a delay.
func (f *fetch) fetchAgainWithKeys(ctx context.Context, b *batch) ([]*rheo.Delivery, error) {
	var releases []store.Settlement
	for _, c := range b.claims {
		for _, d := range b.deliveriesOf(c) {
			release := store.Settlement{Lease: d.Lease, Outcome: store.Release}
			if d.Lease.WasHeld {
				release.Held = true
				release.Delay = time.Millisecond
			}
			releases = append(releases, release)
		}
	}
	if _, err := f.settleUnreturned(ctx, releases); err != nil {
		return nil, markAmbiguous(err, true)
	}
	return f.fetchDeliveries(ctx)
}
