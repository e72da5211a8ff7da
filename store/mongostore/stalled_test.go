package mongostore_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// The store uses no transactions of its own, so another process can act between any two commands of a call. These tests
// try each such place, with calls that meet at a single event.

// stall is one trial, in which the slow process stalls before one command of a call.
type stall struct {
	slow, other *process
	stream      string // doesn't exist when the trial starts
	command     int64
	left        atomic.Int64 // commands until the stall
	meanwhile   func()
	isPastEnd   bool
}

// forEachStall runs a trial for each command of the call that trial passes to [stall.run], and one without a stall.
func forEachStall(t *testing.T, trial func(t *testing.T, s *stall)) {
	t.Helper()
	tier.Ordinary(t)
	s := new(stall)
	monitor := &event.CommandMonitor{Started: func(context.Context, *event.CommandStartedEvent) {
		if s.left.Add(-1) == 0 {
			s.meanwhile()
		}
	}}
	s.slow = newProcessAt(t, newProxy(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) }, mongostore.Options{WithoutChangeStream: true})
	s.other = s.slow.newNeighbor(t)
	for s.command = 1; !s.isPastEnd && !t.Failed(); s.command++ {
		s.stream = fmt.Sprint("stream ", s.command)
		trial(t, s)
		if t.Failed() {
			t.Log("the stall was before command", s.command)
		}
	}
}

// run makes the slow process's call. It calls meanwhile during the stall, or afterwards if the call ends first.
func (s *stall) run(t *testing.T, call, meanwhile func() error) {
	t.Helper()
	var otherErr error
	s.meanwhile = func() { otherErr = meanwhile() }
	s.left.Store(s.command)
	err := call()
	s.isPastEnd = s.left.Swap(0) > 0
	if s.isPastEnd {
		s.meanwhile()
	}
	if err := errors.Join(err, otherErr); err != nil {
		t.Fatalf("with a stall before command %d: %v", s.command, err)
	}
}

// tryTrimFirst removes the first n events of partition 0. It reaches its limit, so it doesn't go on to clean up.
func (s *process) tryTrimFirst(ctx context.Context, stream string, n int64) error {
	_, err := s.Trim(ctx, store.TrimRequest{Stream: stream, Through: []int64{n}, Limit: n})
	return err
}

func (s *process) tryErase(ctx context.Context, stream string, sequences ...int64) error {
	var ranges []store.Range
	for _, sequence := range sequences {
		ranges = store.ExtendRanges(ranges, sequence)
	}
	_, err := s.Erase(ctx, store.EraseRequest{Stream: stream, Ranges: map[int][]store.Range{0: ranges}})
	return err
}

// Either the group gets event "b", or it begins after it. It must not be left waiting for an event that is gone.
func TestStartOfAGroupMeetsTrimOfOneEvent(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"new group", "seek"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachStall(t, func(t *testing.T, s *stall) {
				t.Helper()
				ctx := t.Context()
				noError(t, s.other.EnsureStream(ctx, s.stream, rheo.StreamConfig{Partitions: 1, MaxEvents: 1}))
				s.other.append(t, s.stream, eventsFor(0, "a", "b", "c")...)
				start := func() error {
					_, err := s.slow.client.Stream(s.stream).EnsureGroup(ctx, "g", nil)
					return err
				}
				if name == "seek" {
					noError(t, s.other.EnsureGroup(ctx, s.stream, "g", rheo.GroupConfig{}, []int64{3}))
					start = func() error { return s.slow.Seek(ctx, s.stream, "g", []int64{1}) }
				}
				// The first trim after a new group rewrites the ledgers, which would make any seek start over.
				noError(t, s.other.tryTrimFirst(ctx, s.stream, 1))
				s.run(t, start, func() error {
					_, err := s.other.client.Stream(s.stream).Trim(ctx)
					return err
				})
				if missed := s.other.groupInfo(t, s.stream).Missed; missed != 0 {
					t.Errorf("the group has missed %d events", missed)
				}
			})
		})
	}
}

// The trim copies events from two commits that the group still needs, while the second of them is being erased.
func TestErasureReachesTheCopyOfATrim(t *testing.T) {
	t.Parallel()
	for _, stalled := range []string{"trim", "erasure"} {
		t.Run(stalled, func(t *testing.T) {
			t.Parallel()
			forEachStall(t, func(t *testing.T, s *stall) {
				t.Helper()
				ctx := t.Context()
				s.other.create(t, s.stream, 1, "g")
				s.other.append(t, s.stream, eventsFor(0, "a", "b")...)
				s.other.append(t, s.stream, eventsFor(0, "c", "d")...)
				noError(t, s.other.tryAcknowledge(ctx, s.stream, s.other.fetch(t, s.stream)[1]))
				if stalled == "trim" {
					s.run(t, func() error { return s.slow.tryTrimFirst(ctx, s.stream, 3) }, func() error { return s.other.tryErase(ctx, s.stream, 3) })
				} else {
					s.run(t, func() error { return s.slow.tryErase(ctx, s.stream, 3) }, func() error { return s.other.tryTrimFirst(ctx, s.stream, 3) })
				}
				expectIDs(t, "events that can be read", s.other.newStore(t).readIDs(t, s.stream), []string{"a", "d"})
			})
		})
	}
}

// The slow process deletes the note of the first delivery, when the event may have a new note from after a replay.
func TestFinishTxSparesTheNoteOfAReplay(t *testing.T) {
	t.Parallel()
	forEachStall(t, func(t *testing.T, s *stall) {
		t.Helper()
		ctx := t.Context()
		s.other.create(t, s.stream, 1, "g")
		s.other.append(t, s.stream, eventsFor(0, "a")...)
		commitNext := func() store.Lease {
			deliveries := s.other.fetch(t, s.stream)
			tx := beginTransaction(t, s.other.database.Client())
			bound, err := tx.Tx.Bind(s.other.Store)
			noError(t, err)
			results, err := bound.Settle(ctx, store.SettleRequest{Stream: s.stream, Group: "g", Settlements: acknowledge(deliveries)})
			noError(t, errors.Join(errors.Join(results...), err, tx.Commit()))
			return deliveries[0].Lease
		}
		first := commitNext()
		s.run(t, func() error { return s.slow.FinishTx(ctx, s.stream, "g", []store.Lease{first}) }, func() error {
			noError(t, s.other.tryRepair(ctx, s.stream, store.Replay, 1, map[int][]store.Range{0: rangeFrom(1)}))
			commitNext()
			return nil
		})
		s.other.expectLag(t, s.stream, 0)
	})
}
