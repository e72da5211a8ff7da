package delivery

import (
	"context"

	"github.com/rheo-go/rheo/internal/timing"
)

// This file is the way to fetch that always works, and that the faster strategies fall back on. Each step reads the
// current ledgers from the store, leases events in them, and writes them back. It uses locks if the store has them, and
// otherwise retries a compare-and-swap until it succeeds.
//
// Taking over an expired lease requires two steps, because the handler may have acknowledged the event in a
// transaction, leaving a note that isn't in the ledger yet (notes.go). Reading notes is expensive, so the first step
// only reports the partition, and the second reads its notes and takes the event. Without the notes, an event could be
// redelivered after its transaction had committed.

// expiredLeases says what a step does when it finds expired leases.
type expiredLeases int

const (
	reportExpired expiredLeases = iota // claim nothing, and list the partitions in attempt.expired
	takeExpired                        // read the notes, and then take over the leases
)

// claimFresh runs steps until it has leased or skipped events, has tried every partition, or finds the group paused.
func (f *fetch) claimFresh(ctx context.Context, partitions []int, onExpired expiredLeases) (result found, err error) {
	var retries timing.Conflicts
	for len(partitions) > 0 {
		began := f.nextTick()
		f.renewKeyGuess()
		s, a, err := f.runFreshStep(ctx, partitions, onExpired)
		if err != nil || s.config.pause.IsActive(s.now) {
			return result, err
		}
		f.reportSharing(a.sharing)
		f.noteFreshRead(s, partitions)
		result = result.then(f.keepWritten(s, a))
		for _, c := range s.ledgers {
			f.reportIfShorter(&c.Row, began)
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
			if err := retries.Wait(ctx); err != nil {
				return result, err
			}
			partitions = without(partitions, s.withoutConflict())
		case s.hasMore: // the store returned only some of the partitions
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
		q.TakesLeases = true // forces uncommitted transactions to recheck their leases
		q.Notes = allOf(partitions)
	}
	var a attempt
	s, err := f.runStep(ctx, q, func(ctx context.Context, s *step) (err error) {
		a, err = f.claimEvents(ctx, s)
		return err
	})
	if err != nil {
		return nil, attempt{}, err // don't read a, because the storage may still be running the callback
	}
	return s, a, nil
}
