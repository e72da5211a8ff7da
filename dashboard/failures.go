package dashboard

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard/reasons"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// This file reads the events that a group could not handle: its dead letters, and the pending events that wait for a
// retry. Both become values of the type failure, so that the pages can sort them by reason in the same way; see
// reasons.go.

const (
	// maxFailures is how many pending events of a group the pages read.
	maxFailures = store.MaxBatch
	// maxDeadLetters is how many dead letters of a group the pages keep. A search looks at all, and keeps as many of those that match.
	maxDeadLetters = 100_000
)

// foundLetters has the dead letters of a group that a search has found.
type foundLetters struct {
	failures []failure
	isCut    bool // there are too many, or the time was over before the last one was read
	isSample bool // it has only the latest ones, without IDs, types and keys
}

// deadLetters returns the events that a group has given up on, and that the search selects.
func (d *Dashboard) deadLetters(ctx context.Context, id groupID, s *search) (foundLetters, error) {
	filter, matches, err := d.parseShownSearch(s)
	if err != nil {
		return foundLetters{}, err
	}
	return share(ctx, d, "dead "+id.Group+"\n"+s.query(id.Stream).Encode(), func(ctx context.Context, _ foundLetters) (foundLetters, error) {
		var all []failure
		for letter, err := range d.group(id).DeadLetters(ctx, filter) {
			if err != nil || len(all) == maxDeadLetters {
				return foundLetters{failures: all, isCut: true}, ignoreTimeout(err, len(all))
			}
			if !matches(letter.Event) || s.Error != "" && !reasons.Contains(letter.Reason, s.Error) {
				continue
			}
			if len(all) > 0 && all[len(all)-1].Error == letter.Reason { // thousands of equal stacks need the memory of one
				letter.Reason = all[len(all)-1].Error
			}
			all = append(all, newFailure(id, &letter.Event, letter.Attempts, letter.Reason, letter.FailedAt))
		}
		return foundLetters{failures: all}, nil
	})
}

var sampleDeadLetters = storehook.SampleDeadLetters.(func(*rheo.Group, context.Context, *rheo.GroupInfo, time.Time) ([]rheo.DeadLetter, bool, error))

// sampleLetters returns all dead letters of a group if that takes only a few store calls, and otherwise the latest ones.
func (d *Dashboard) sampleLetters(ctx context.Context, g *rheo.GroupInfo) (foundLetters, error) {
	const fewLetters = 1000
	id := groupID{g.Stream, g.Name}
	if g.DeadLetters <= fewLetters {
		return d.deadLetters(ctx, id, &search{})
	}
	return share(ctx, d, "last dead "+g.Stream+"\n"+g.Name, func(ctx context.Context, _ foundLetters) (foundLetters, error) {
		letters, _, err := sampleDeadLetters(d.group(id), ctx, g, time.Time{})
		found := foundLetters{isSample: true}
		for i := range letters {
			l := &letters[i]
			found.failures = append(found.failures, newFailure(id, &l.Event, l.Attempts, l.Reason, l.FailedAt))
		}
		return found, err
	})
}

// isRead reports whether the ID, type and key of the event are known.
func (f *failure) isRead() bool { return f.ID != "" }

func newFailure(id groupID, e *rheo.Event, attempts int, reason string, at time.Time) failure {
	return failure{groupID: id, place: placeOf(e), ID: e.ID, Type: e.Type, Key: e.Key, Attempts: attempts, Error: reason, At: at}
}

// ignoreTimeout returns nil if there is something to show.
func ignoreTimeout(err error, found int) error {
	if found > 0 && errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

// retriesOf returns the events that have failed and wait for the next attempt.
func retriesOf(id groupID, pending []pendingEvent) []failure {
	var all []failure
	for i := range pending {
		if e := &pending[i]; isRetry(&e.PendingEvent) {
			f := newFailure(id, &e.Event, e.Attempts, e.LastError, e.Until)
			f.IsRetry = true
			all = append(all, f)
		}
	}
	return all
}

func isRetry(e *rheo.PendingEvent) bool { return e.Consumer == "" && e.Attempts > 0 }

func (d *Dashboard) group(id groupID) *rheo.Group { return d.client.Stream(id.Stream).Group(id.Group) }

// place is where an event is stored.
type place struct {
	Partition int
	Sequence  int64
}

// event returns an event with which Rheo finds the one at the place.
func (p place) event() rheo.Event { return rheo.Event{Partition: p.Partition, Sequence: p.Sequence} }
