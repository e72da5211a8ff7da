package delivery

import "context"

// This file is the way to fetch that always works; the faster ones fall back on it. Each step reads ledgers as the
// store has them now, leases events in them, and writes them. It locks them if the store has locks. Otherwise it writes
// with compare-and-swap, and tries again after a conflict with another process.
//
// An event whose lease has expired takes two steps. Its handler may have acknowledged it in a transaction, with a note that is not yet in the
// ledger (notes.go). To look for notes costs time, so the first step only reports the partition, and the second reads its notes and takes the event.
//
// A change must keep that: without the notes, an event would be handled again after its transaction has committed.

// expiredLeases says what a step does if it meets expired leases.
type expiredLeases int

const (
	reportExpired expiredLeases = iota // it claims nothing, and lists their partitions in attempt.expired
	takeExpired                        // it has read the notes, and claims their events
)

// claimFresh runs steps until one makes progress (it leases or skips events), all partitions were tried, or the group is paused.
func (f *fetch) claimFresh(ctx context.Context, partitions []int, onExpired expiredLeases) (result found, err error) {
	var retries backoff
	for len(partitions) > 0 {
		began := f.nextTick()
		s, a, err := f.runFreshStep(ctx, partitions, onExpired)
		if err != nil || s.config.pause.IsActive(s.now) {
			return result, err
		}
		f.reportSharing(a.sharing)
		f.noteFreshRead(s, partitions)
		result = result.then(f.keepWritten(s, a)) // only the leases that the store has written count
		for _, c := range s.ledgers {
			f.reportIfShorter(&c.Row, began) // a log can lose its last events in a failover
		}
		switch {
		case result.hasProgress():
			return result, nil
		case len(a.expired) > 0:
			next, err := f.claimFresh(ctx, a.expired, takeExpired)
			result = result.then(next)
			if err != nil || result.hasProgress() {
				return result, err
			}
			partitions = without(partitions, a.expired)
		case len(s.conflicts()) > 0:
			if err := retries.waitAfterConflict(ctx); err != nil {
				return result, err
			}
			partitions = without(partitions, s.withoutConflict())
		case s.hasMore: // the store has returned only some of the partitions
			partitions = without(partitions, s.withoutConflict())
		default:
			return result, nil
		}
	}
	return result, nil
}

func (f *fetch) runFreshStep(ctx context.Context, partitions []int, onExpired expiredLeases) (*step, attempt, error) {
	q := f.newQuery(partitions)
	if onExpired == takeExpired {
		q.TakesLeases = true // a transaction that has not yet committed its note must check its lease again
		q.Notes = allOf(partitions)
	}
	var a attempt
	s, err := f.runStep(ctx, q, func(ctx context.Context, s *step) (err error) {
		a, err = f.claimEvents(ctx, s)
		return err
	})
	if err != nil {
		return nil, attempt{}, err // not a: after an error, the storage may still run the function that sets it
	}
	return s, a, nil
}
