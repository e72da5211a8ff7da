package dashboard

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/rheo-go/rheo"
)

// maxFailures is how many failures of a group the pages read.
const maxFailures = 10_000

// deadLetters returns the events that a group has given up on. There may be more.
func (d *Dashboard) deadLetters(ctx context.Context, id groupID) ([]failure, error) {
	return share(ctx, d, "dead "+id.Stream+"\n"+id.Group, func(ctx context.Context, _ []failure) ([]failure, error) {
		var all []failure
		for letter, err := range d.group(id).DeadLetters(ctx, rheo.Filter{}) {
			if err != nil {
				return all, ignoreTimeout(err, len(all))
			}
			all = append(all, newFailure(id, letter.Event, letter.Attempts, letter.Reason, letter.FailedAt))
			if len(all) == maxFailures {
				break
			}
		}
		return all, nil
	})
}

func newFailure(id groupID, event rheo.Event, attempts int, reason string, at time.Time) failure {
	event.Payload, event.Metadata = nil, nil
	return failure{groupID: id, Event: event, Attempts: attempts, Error: reason, At: at}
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
			f := newFailure(id, e.Event, e.Attempts, e.LastError, e.Until)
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

// findPending returns the event at the place, if it is pending. The events are in the order of the log.
func findPending(events iter.Seq2[rheo.PendingEvent, error], at place) (*rheo.PendingEvent, error) {
	for e, err := range events {
		switch {
		case err != nil:
			return nil, err
		case placeOf(&e.Event) == at:
			return &e, nil
		case e.Partition > at.Partition || e.Partition == at.Partition && e.Sequence > at.Sequence:
			return nil, nil
		}
	}
	return nil, nil
}
