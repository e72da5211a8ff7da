package mongostore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An append in the user's transaction stages its events (tx_append_staged.go), or writes them directly to the log if
// staging is off (switch.go).

// Append implements [rheo.Store]. It doesn't retry a write, because a conflict aborts the whole transaction.
func (t *txStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	outside, inTx, err := t.begin(ctx)
	if err != nil {
		return nil, 0, err
	}
	for {
		state := stagingState(t.mongo.schema.staging.Load())
		if state == stagingOn && len(r.Expected) == 0 { // a staged event cannot be given a particular position
			stored, duplicates, err = t.stageEvents(outside, inTx, r, events)
		} else {
			stored, duplicates, err = t.appendDirectly(outside, inTx, state, r, events)
		}
		if !errors.Is(err, errSwitched) {
			return stored, duplicates, err
		}
	}
}

func (t *txStore) appendDirectly(
	outside, inTx context.Context, state stagingState, r store.AppendRequest, events []rheo.Event,
) (stored []rheo.Event, duplicates int, err error) {
	s, call, err := t.mongo.prepareAppend(outside, r, events)
	if err != nil {
		return nil, 0, err
	}
	run, err := t.mongo.newAppendRun(s.copyForTx(), []*appendCall{call}, r)
	if err != nil {
		return nil, 0, err
	}
	var missing []*partitionAppend
	err = t.mongo.readAssuming(outside, state, func() (err error) {
		if state != stagingUnused {
			if err := t.checkNothingStaged(outside, inTx, s); err != nil {
				return err
			}
		}
		missing, err = run.findMissing(inTx)
		return err
	})
	for _, p := range run.partitions {
		s.txLasts[p.partition].Store(p.last)
	}
	if err == nil && len(missing) > 0 {
		err = t.convertError(inTx, run.insertCommits(inTx, missing))
	}
	if err != nil {
		return nil, 0, err
	}
	return call.buildResult(events, nil)
}

// checkNothingStaged keeps a direct write from overtaking events that were staged just before staging was turned off,
// by this transaction or by one that has committed. If there are any, the transaction has to start over.
func (t *txStore) checkNothingStaged(outside, inTx context.Context, s *stream) error {
	found, err := t.mongo.hasStaged(inTx, s)
	if err == nil && !found {
		found, err = t.mongo.hasCommittedStaged(outside, s)
	}
	if err != nil || !found {
		return err
	}
	// Limit the wait, because an earlier write of this transaction may occupy the position that the move needs.
	const longestWait = 3 * time.Second
	limited, cancel := context.WithTimeout(outside, longestWait)
	defer cancel()
	_ = s.mover.MoveAll(limited) // after a failure, the next try moves the events
	return fmt.Errorf("%w: %w", rheo.ErrUnavailable, transientError{errStagedFirst})
}

var errStagedFirst = errors.New("events that were staged earlier must come first; retry the transaction")
