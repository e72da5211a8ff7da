package dashboard

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// This file reads a group's dead letters and the events that are waiting for a retry. Both are converted to the type
// failure, so that the pages can group them by reason in the same way; see reasons.go.

const (
	// maxFailures is how many pending events the pages read per group.
	maxFailures = store.MaxBatch
	// maxDeadLetters limits how many of a group's dead letters we keep in memory. A search counts only its matches
	// toward this limit.
	maxDeadLetters = 100_000
)

type foundLetters struct {
	failures []failure
	isCut    bool // reading stopped at maxDeadLetters or at the deadline
	isSample bool // only the latest dead letters, without their IDs, types and keys
}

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
			if !matches(letter.Event) || s.Error != "" && !reasons.ContainsFold(letter.Reason, s.Error) {
				continue
			}
			if len(all) > 0 && all[len(all)-1].Error == letter.Reason { // share one copy of a repeated stack trace
				letter.Reason = all[len(all)-1].Error
			}
			all = append(all, newFailure(id, &letter.Event, letter.Attempts, letter.Reason, letter.FailedAt))
		}
		return foundLetters{failures: all}, nil
	})
}

// sampleLetters returns all of a group's dead letters if that takes only a few store calls, or else the latest ones.
func (d *Dashboard) sampleLetters(ctx context.Context, g *rheo.GroupInfo) (foundLetters, error) {
	const fewLetters = 1000
	id := groupID{g.Stream, g.Name}
	if g.DeadLetters <= fewLetters {
		return d.deadLetters(ctx, id, &search{})
	}
	return share(ctx, d, "last dead "+g.Stream+"\n"+g.Name, func(ctx context.Context, _ foundLetters) (foundLetters, error) {
		letters, _, err := rheohook.Funcs.SampleDeadLetters(d.group(id), ctx, g, time.Time{})
		found := foundLetters{isSample: true}
		for i := range letters {
			l := &letters[i]
			found.failures = append(found.failures, newFailure(id, &l.Event, l.Attempts, l.Reason, l.FailedAt))
		}
		return found, err
	})
}

// isRead reports whether the event's ID, type and key were loaded, which is not the case in a sample.
func (f *failure) isRead() bool { return f.ID != "" }

func newFailure(id groupID, e *rheo.Event, attempts int, reason string, at time.Time) failure {
	return failure{groupID: id, position: positionOf(e), ID: e.ID, Type: e.Type, Key: e.Key, Attempts: attempts, Error: reason, At: at}
}

// ignoreTimeout drops a timeout error if there are partial results to show.
func ignoreTimeout(err error, found int) error {
	if found > 0 && errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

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

type position struct {
	Partition int
	Sequence  int64
}

// event returns a stub with only the partition and sequence set, which is enough for Rheo to identify the event.
func (p position) event() rheo.Event { return rheo.Event{Partition: p.Partition, Sequence: p.Sequence} }
