package consumer

import (
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// Groups are ordered by key by default, but events without a key are free, and shouldn't pay for that order. A run
// therefore remembers what share of its last fetch had no key, and expects the same of the next.
//
// This matters most to a BatchHandler and to the callers of Receive. A key's events must all go to one call, so a fetch
// should have no more events with a key than one call takes. With calls of 100 events, that allows a fetch of 100 if
// all events have a key, and of 1,000 if a tenth do. If a key turns out to have more events than its call takes, the
// rest are released, so a wrong expectation only costs time (TestKeyAfterKeylessBatches).

// wholeShare is the share that stands for all events.
const wholeShare = store.MaxBatch

// keylessShare is the share of a run's recent events that had no key. The zero value expects every event to have one.
// Only the fetch loop may call noteFetch, but any goroutine may call the other methods.
type keylessShare struct {
	share      atomic.Int64
	hasSeenKey bool
}

// noteFetch records the events of a fetch.
func (k *keylessShare) noteFetch(deliveries []lease.Lease, report *store.FetchReport) {
	keyless := 0
	for i := range deliveries {
		if deliveries[i].Key == "" {
			keyless++
		}
	}
	k.hasSeenKey = k.hasSeenKey || keyless < len(deliveries)
	switch {
	// A busy key's backlog can fill the next fetch, however few of this fetch's events had a key. A store may also
	// report KeyWaits for retries that have no key.
	case report.KeyWaits && k.hasSeenKey:
		k.share.Store(0)
	case len(deliveries) > 0:
		k.share.Store(int64(wholeShare * keyless / len(deliveries)))
	}
}

// isAll reports whether none of the recent events had a key.
func (k *keylessShare) isAll() bool { return k.share.Load() == wholeShare }

// countOrderedFetch returns how many events an ordered group may fetch if one call takes perCall of them.
func (r *Run) countOrderedFetch(perCall int) int {
	if !r.isKeyOrdered() {
		return perCall
	}
	withKey := max(wholeShare-int(r.keyless.share.Load()), 1)
	return min(perCall, store.MaxBatch) * wholeShare / withKey
}
